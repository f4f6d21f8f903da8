"""The parts of compare.py: processes, servers, workloads and the table of ratios."""
