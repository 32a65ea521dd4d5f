//! The report of `grapevine stress`.

use std::{collections::BTreeMap, time::Duration};

use serde::Serialize;

use super::{kind::Kind, ledger::Ledger, verify::Verdict};
use crate::terminal::{counted, printable};

#[derive(Debug, Serialize)]
pub(super) struct Report {
    mix: Vec<String>,
    connections: u32,
    nodes: usize,
    seconds: f64,
    acknowledged: u64,
    per_second: f64,
    unanswered: u64,
    errors: BTreeMap<String, u64>,
    latency_ms: Latency,
    #[serde(flatten)]
    verdict: Verdict,
}

/// The latencies of acknowledged writes, in milliseconds.
#[derive(Debug, Serialize)]
struct Latency {
    p50: f64,
    p90: f64,
    p99: f64,
    p999: f64,
    max: f64,
}

#[allow(clippy::cast_precision_loss, reason = "a rate needs only a few digits")]
fn rate(count: u64, seconds: f64) -> f64 {
    count as f64 / seconds.max(f64::EPSILON)
}

impl Report {
    pub(super) fn new(
        mix: &[Kind],
        connections: u32,
        nodes: usize,
        lasted: Duration,
        ledger: &Ledger,
        verdict: Verdict,
    ) -> Self {
        let seconds = lasted.as_secs_f64();
        let ms = |us: u64| Duration::from_micros(us).as_secs_f64() * 1_000.0;
        let at = |quantile| ms(ledger.latency_us.value_at_quantile(quantile));
        Self {
            mix: mix
                .iter()
                .map(|kind| format!("{kind:?}").to_lowercase())
                .collect(),
            connections,
            nodes,
            seconds,
            acknowledged: ledger.acknowledged,
            per_second: rate(ledger.acknowledged, seconds),
            unanswered: ledger.unanswered,
            errors: ledger.errors.clone(),
            latency_ms: Latency {
                p50: at(0.5),
                p90: at(0.9),
                p99: at(0.99),
                p999: at(0.999),
                max: ms(ledger.latency_us.max()),
            },
            verdict,
        }
    }

    pub(super) fn text(&self) -> String {
        let mix = self.mix.join(", ");
        let seconds = self.seconds;
        let latency = &self.latency_ms;
        let verdict = &self.verdict;
        let connections = counted(self.connections, "connection", "connections");
        let nodes = counted(self.nodes, "node", "nodes");
        let mut lines = vec![
            format!("{mix} for {seconds:.1} s over {connections} to {nodes}"),
            format!(
                "writes    {} acknowledged, {:.0} per second; {} not answered",
                self.acknowledged, self.per_second, self.unanswered
            ),
            format!(
                "latency   50 % {:.1} ms, 90 % {:.1} ms, 99 % {:.1} ms, 99.9 % {:.1} ms, all {:.1} ms",
                latency.p50, latency.p90, latency.p99, latency.p999, latency.max
            ),
        ];
        for (error, count) in &self.errors {
            let times = counted(*count, "time", "times");
            lines.push(format!("error     {times}: {}", printable(error)));
        }
        lines.push(match verdict.agreed_after_s {
            Some(after) => format!("converged after {after:.2} s"),
            None => "converged not in time".to_owned(),
        });
        let values = counted(verdict.verified, "value", "values");
        lines.push(format!("checked   {values}, {} wrong", verdict.wrong));
        for example in &verdict.examples {
            lines.push(format!("wrong     {}", printable(example)));
        }
        lines.join("\n")
    }
}
