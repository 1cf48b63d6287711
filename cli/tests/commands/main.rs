//! The `ottla` program as its users run it: what it prints, and how it exits.

mod clients;
mod cluster;
mod connections;
mod console;
mod errors;
mod groups;
mod history;
mod kafka;
mod newcomer;
mod nodes;
mod pages;
mod records;
mod redrive;
mod secure;
mod share;
mod topics;
mod transactions;
