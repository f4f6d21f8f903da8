"""Tests where features meet."""
