"""The sizes that several benchmarks share.

Read them as `sizes.NAME`, and do not import them by name, because the tests reduce them.
"""

KEYS = 100_000
# This many keys fit in the caches, even with large values.
CACHED_KEYS = 8000
VALUE_BYTES = 256
# The warm-up of each load in a comparison of two sides, and in a section of the report.
WARMUP_SECONDS = 1.0
REPORT_WARMUP_SECONDS = 0.25
REPORT_ROUNDS, REPORT_SECONDS = 5, 2.0
