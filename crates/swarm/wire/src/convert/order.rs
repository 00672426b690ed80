//! The settings that have an order of replacement. Released formats require one, so a flag says that it is unset.

use super::Wire;
use super::rules::Required;
use crate::DecodeError;
use crate::pb::objects as pb;
use model::node::DrainConfig;
use model::service::{UpdateConfig, UpdateOrder};

fn write_order(order: Option<UpdateOrder>) -> i32 {
    order.unwrap_or(UpdateOrder::StopFirst).to_wire()
}

fn read_order(order: i32, is_unset: bool) -> Result<Option<UpdateOrder>, DecodeError> {
    UpdateOrder::from_wire(order).map(|order| (!is_unset).then_some(order))
}

impl Wire<pb::UpdateConfig> for UpdateConfig {
    fn to_wire(&self) -> pb::UpdateConfig {
        pb::UpdateConfig {
            parallelism: self.parallelism,
            delay: Some(self.delay.to_wire()),
            failure_action: self.failure_action.to_wire(),
            monitor: self.monitor.to_wire(),
            max_failure_ratio: self.max_failure_ratio,
            order: write_order(self.order),
            is_order_unset: self.order.is_none(),
        }
    }

    fn from_wire(message: pb::UpdateConfig) -> Result<Self, DecodeError> {
        Ok(UpdateConfig {
            parallelism: message.parallelism,
            delay: from_wire!(message.delay, Required("the delay of an update"))?,
            failure_action: from_wire!(message.failure_action)?,
            monitor: from_wire!(message.monitor)?,
            max_failure_ratio: message.max_failure_ratio,
            order: read_order(message.order, message.is_order_unset)?,
        })
    }
}

impl Wire<pb::DrainConfig> for DrainConfig {
    fn to_wire(&self) -> pb::DrainConfig {
        pb::DrainConfig {
            parallelism: self.parallelism,
            order: write_order(self.order),
            is_order_unset: self.order.is_none(),
        }
    }

    fn from_wire(message: pb::DrainConfig) -> Result<Self, DecodeError> {
        Ok(DrainConfig {
            parallelism: message.parallelism,
            order: read_order(message.order, message.is_order_unset)?,
        })
    }
}
