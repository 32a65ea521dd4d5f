//! The types at the root of the crate, as a program uses them.

mod collections;
mod costs;
mod laws;
mod model;
mod sample;
mod saved_form;

use serde::Serialize;

fn encode(value: &impl Serialize) -> Vec<u8> {
    bincode::serde::encode_to_vec(value, bincode::config::standard()).expect("memory suffices")
}
