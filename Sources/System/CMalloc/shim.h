// Exposes glibc's allocator settings, which Swift's Glibc module omits.
#include <malloc.h>
