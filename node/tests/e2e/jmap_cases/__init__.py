"""The JMAP tests that jmap.py runs, one module for each area."""
