"""The parts of bad_days.py: what a day is, how a cluster is taken through it, and how two servers are compared."""
