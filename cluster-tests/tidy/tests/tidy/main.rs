//! The rules of the repository that a program can check. They need neither root nor a build of the product.

mod architecture;
mod dependencies;
mod floor;
mod manual;
mod messages;
mod openapi;
mod promises;
mod prose;
mod quoted_messages;
mod slow;
mod support;
mod time_limits;
mod warnings;
