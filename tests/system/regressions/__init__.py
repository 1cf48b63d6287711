"""Faults that users have met. This folder is a package so that its modules can share clusters."""
