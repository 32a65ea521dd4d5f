#![no_main]

#[path = "../targets/lib.rs"]
mod targets;

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| targets::run("token", bytes));
