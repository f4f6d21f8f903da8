"""Measurements of CPU time, memory and traffic."""
