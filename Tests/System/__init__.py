"""Checks of real processes, and the launcher and clients that the benchmarks share."""
