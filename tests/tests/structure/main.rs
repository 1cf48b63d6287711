//! The structure of the workspace, its conventions and its manual, as tests.

mod ci;
mod edges;
mod links;
mod tidy;
