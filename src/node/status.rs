//! The status of a node for operators: its `view` of the cluster, its `metrics`, and whether all
//! members have the same writes (`barrier`).

pub(crate) mod barrier;
pub(crate) mod census;
pub(crate) mod metrics;
pub(crate) mod view;
