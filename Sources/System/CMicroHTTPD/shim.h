#pragma once
#include <microhttpd.h>
#include <string.h>

// The names under which Swift imports the library's enumerators depend on the header's version.
static const enum MHD_Result kv_mhd_yes = MHD_YES;
static const enum MHD_Result kv_mhd_no = MHD_NO;
static const enum MHD_ValueKind kv_mhd_header = MHD_HEADER_KIND;
static const enum MHD_ResponseMemoryMode kv_mhd_copy = MHD_RESPMEM_MUST_COPY;

// Swift cannot call the library's variadic functions, so the functions below wrap them.

typedef void *(*kv_mhd_target_callback)(void *context, const char *target,
                                        struct MHD_Connection *connection);

// Starts a daemon that has no thread, no listening socket, no TLS and no timeouts. Unlike select,
// epoll also accepts descriptors above 1023. The caller limits the connections, of which the
// library would otherwise accept only about 1,020.
//
// Unless it is told that only one thread calls it, version 1.0 defers MHD_add_connection to a later
// run, and reports no pending work meanwhile. The library may be newer than its header, so the
// version is read at run time. An older library rejects the flag.
static inline struct MHD_Daemon *kv_mhd_start(kv_mhd_target_callback on_target,
                                              MHD_AccessHandlerCallback on_request,
                                              MHD_RequestCompletedCallback on_completed,
                                              void *context, size_t connection_bytes) {
  // This is MHD_USE_NO_THREAD_SAFETY.
  const unsigned single_thread = MHD_get_version()[0] == '0' ? 0 : 1U << 19;
  const unsigned flags = MHD_USE_EPOLL | MHD_USE_NO_LISTEN_SOCKET | MHD_ALLOW_SUSPEND_RESUME;
  return MHD_start_daemon(flags | single_thread, 0, NULL, NULL, on_request, context,
                          MHD_OPTION_URI_LOG_CALLBACK, on_target, context,
                          MHD_OPTION_NOTIFY_COMPLETED, on_completed, context,
                          MHD_OPTION_CONNECTION_MEMORY_LIMIT, connection_bytes,
                          MHD_OPTION_CONNECTION_LIMIT, ~0U,
                          MHD_OPTION_END);
}

static inline int kv_mhd_descriptor(struct MHD_Connection *connection) {
  return MHD_get_connection_info(connection, MHD_CONNECTION_INFO_CONNECTION_FD)->connect_fd;
}
