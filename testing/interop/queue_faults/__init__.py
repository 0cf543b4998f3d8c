"""Checks the histories of share groups with key order and delivery times, under faults."""
