// nghttp2, and the header lists of gRPC responses, which need pointers that Swift cannot keep.
#include <nghttp2/nghttp2.h>
#include <string.h>

static inline nghttp2_nv kv_h2_header(const char *name, const char *value) {
  return (nghttp2_nv){(uint8_t *)name, (uint8_t *)value, strlen(name), strlen(value),
                      NGHTTP2_NV_FLAG_NO_COPY_NAME};
}

// Queues the headers of a response whose body comes from `read`.
static inline int kv_h2_respond(nghttp2_session *session, int32_t stream,
                                nghttp2_data_source_read_callback read) {
  nghttp2_nv headers[] = {kv_h2_header(":status", "200"),
                          kv_h2_header("content-type", "application/grpc"),
                          kv_h2_header("grpc-accept-encoding", "identity")};
  nghttp2_data_provider body = {.read_callback = read};
  return nghttp2_submit_response(session, stream, headers, 3, &body);
}

// Queues a call's status: as a whole response with `http_status`, and as trailers if that is NULL.
static inline int kv_h2_finish(nghttp2_session *session, int32_t stream, const char *http_status,
                               const char *code, const char *message) {
  nghttp2_nv headers[] = {kv_h2_header(":status", http_status ? http_status : ""),
                          kv_h2_header("content-type", "application/grpc"),
                          kv_h2_header("grpc-accept-encoding", "identity"),
                          kv_h2_header("grpc-status", code), kv_h2_header("grpc-message", message)};
  size_t count = *message ? 5 : 4;
  return http_status ? nghttp2_submit_response(session, stream, headers, count, NULL)
                     : nghttp2_submit_trailer(session, stream, headers + 3, count - 3);
}
