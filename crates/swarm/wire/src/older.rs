//! Releases 0.3.0 and 0.4.0 have one list of orders for moves and another for backups, each with its own index.

use crate::DecodeError;
use crate::convert::Wire;
use crate::pb::{volume_backups, volume_moves};
use model::volume::orders::Orders;

/// The orders about moves. It has no keys.
pub fn list_of_moves(orders: &Orders) -> volume_moves::Orders {
    volume_moves::Orders {
        index: orders.index,
        orders: orders.moves.to_wire(),
        standbys: orders.standby_version,
    }
}

/// The orders about backups.
pub fn list_of_backups(orders: &Orders) -> volume_backups::Orders {
    volume_backups::Orders {
        index: orders.index,
        orders: orders.backups.to_wire(),
        repositories: orders.repositories.to_wire(),
    }
}

/// Joins an older leader's two lists into one. Neither of them goes back, whichever arrives first.
pub struct JoinedLists {
    orders: Orders,
    moves_index: u64,
    backups_index: u64,
}

impl JoinedLists {
    /// Begins with the orders that the node follows already.
    pub fn new(orders: Orders) -> JoinedLists {
        JoinedLists {
            moves_index: orders.index,
            backups_index: orders.index,
            orders,
        }
    }

    /// Returns all orders after this list.
    ///
    /// # Errors
    /// If this version does not understand an order.
    pub fn take_moves(&mut self, list: volume_moves::Orders) -> Result<Orders, DecodeError> {
        if list.index >= self.moves_index {
            self.orders.moves = Wire::from_wire(list.orders)?;
            self.moves_index = list.index;
        }
        self.orders.standby_version = list.standbys;
        Ok(self.joined())
    }

    /// Returns all orders after this list.
    ///
    /// # Errors
    /// If this version does not understand an order.
    pub fn take_backups(&mut self, list: volume_backups::Orders) -> Result<Orders, DecodeError> {
        if list.index >= self.backups_index {
            self.orders.backups = Wire::from_wire(list.orders)?;
            self.orders.repositories = Wire::from_wire(list.repositories)?;
            self.backups_index = list.index;
        }
        Ok(self.joined())
    }

    fn joined(&self) -> Orders {
        Orders {
            index: self.moves_index.max(self.backups_index),
            ..self.orders.clone()
        }
    }
}
