//! Counters, gauges and histograms, and their text format for Prometheus.
#![forbid(unsafe_code)]
