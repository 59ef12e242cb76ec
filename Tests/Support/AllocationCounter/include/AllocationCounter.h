#ifndef ALLOCATION_COUNTER_H
#define ALLOCATION_COUNTER_H

/// Returns the number of heap allocations that the calling thread has made.
long thread_allocation_count(void);

#endif
