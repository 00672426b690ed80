//! Services, nodes and networks of a cluster, on real processes. Needs root.

mod addresses;
mod bad_input;
mod command_lines;
mod doctor;
mod durability;
mod faults;
mod five_managers;
mod healing;
mod images_in_a_cluster;
mod joining;
mod logs_and_limits;
mod main_path;
mod manual;
mod metrics;
mod networks;
mod new_addresses;
mod nodes_in_full;
mod one_replica;
mod recovery;
mod registry_credentials;
mod released;
mod services_further;
mod services_in_full;
mod stacks;
mod upgrade;
mod volume_claims;
