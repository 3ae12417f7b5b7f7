//! The containers, images and networks that users create on one machine.

mod builds;
mod check;
mod commands;
mod containers;
mod gateway_modes;
mod images;
mod networks;
mod overlays;
mod processes;
mod volume_plugins;
