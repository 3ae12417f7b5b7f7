//! Connects the targets to libFuzzer, which has the main function and reads the command line.

#![no_main]

libfuzzer_sys::fuzz_target!(init: fuzz::start(), |input: &[u8]| fuzz::check(input));
