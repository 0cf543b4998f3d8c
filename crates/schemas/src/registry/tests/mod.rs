mod api;
mod fixture;
mod foreign;
mod identity;
mod invariants;
mod model;
