// RocksDB declares its version only in a C++ header.
#include "CRocksVersion.h"

#include <rocksdb/version.h>

#if ROCKSDB_MAJOR == 8 && (ROCKSDB_MINOR < 5 || (ROCKSDB_MINOR == 5 && ROCKSDB_PATCH == 0))
#error "RocksDB 8.0 to 8.5.0 can lose data in a compaction: upgrade the library to 8.5.1 or later"
#endif

const char *rocks_loaded_version(void) {
  static const std::string version = ROCKSDB_NAMESPACE::GetRocksVersionAsString(true);
  return version.c_str();
}
