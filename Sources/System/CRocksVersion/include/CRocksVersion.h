#pragma once

#ifdef __cplusplus
extern "C" {
#endif

/// Returns the version of the loaded RocksDB library, such as "7.8.3". The text is never freed.
const char *rocks_loaded_version(void);

#ifdef __cplusplus
}
#endif
