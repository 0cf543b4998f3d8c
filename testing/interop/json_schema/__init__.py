"""Judges of the JSON Schema validator."""
