//! Users pull, tag, save and remove the images and volumes of one machine.
