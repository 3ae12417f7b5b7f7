//! Containers of one machine meet on its networks.
