#pragma once
#include <curl/curl.h>
#include <errno.h>
#include <limits.h>
#include <poll.h>
#include <stdbool.h>
#include <string.h>

// Swift cannot call curl_easy_setopt and curl_easy_getinfo, which are variadic.

static inline bool kv_curl_is_url(const char *text) {
  CURLU *url = curl_url();
  bool valid = url && curl_url_set(url, CURLUPART_URL, text, 0) == CURLUE_OK;
  curl_url_cleanup(url);
  return valid;
}

typedef struct {
  long status;
  // The value of Retry-After in seconds, or 0.
  long retry_after;
  // The start of the body.
  size_t count;
  unsigned char body[1024];
} kv_curl_response;

static inline size_t kv_curl_keep(char *data, size_t size, size_t count, void *context) {
  kv_curl_response *response = context;
  size_t room = sizeof response->body - response->count;
  size_t kept = size * count < room ? size * count : room;
  memcpy(response->body + response->count, data, kept);
  response->count += kept;
  return size * count;
}

// Posts over http or https, and frees `headers`. It uses no proxy and follows no redirect.
static inline CURLcode kv_curl_send(CURL *handle, const char *url, struct curl_slist *headers,
                                    const void *body, long bytes, long timeout_milliseconds,
                                    long *status, void *context, curl_write_callback receive) {
  if (!headers) return CURLE_OUT_OF_MEMORY;
  // Do not wait for "100 Continue" before a large body.
  curl_slist_append(headers, "Expect:");
  curl_easy_setopt(handle, CURLOPT_HTTPHEADER, headers);
  curl_easy_setopt(handle, CURLOPT_FOLLOWLOCATION, 0L);
  curl_easy_setopt(handle, CURLOPT_NOSIGNAL, 1L);
  curl_easy_setopt(handle, CURLOPT_TIMEOUT_MS, timeout_milliseconds);
  curl_easy_setopt(handle, CURLOPT_WRITEFUNCTION, receive);
  curl_easy_setopt(handle, CURLOPT_WRITEDATA, context);
  curl_easy_setopt(handle, CURLOPT_POSTFIELDSIZE, bytes);
  curl_easy_setopt(handle, CURLOPT_POSTFIELDS, body);
  CURLcode code = curl_easy_setopt(handle, CURLOPT_URL, url);
  if (code == CURLE_OK) code = curl_easy_setopt(handle, CURLOPT_PROXY, "");
  if (code == CURLE_OK) code = curl_easy_setopt(handle, CURLOPT_PROTOCOLS_STR, "http,https");
  if (code == CURLE_OK) code = curl_easy_perform(handle);
  curl_easy_getinfo(handle, CURLINFO_RESPONSE_CODE, status);
  curl_easy_setopt(handle, CURLOPT_HTTPHEADER, NULL);
  curl_slist_free_all(headers);
  return code;
}

// Posts a protobuf message.
static inline CURLcode kv_curl_post(CURL *handle, const char *url, const void *body, long bytes,
                                    long timeout_milliseconds, kv_curl_response *response) {
  if (!handle) return CURLE_FAILED_INIT;
  struct curl_slist *headers = curl_slist_append(NULL, "Content-Type: application/x-protobuf");
  curl_easy_setopt(handle, CURLOPT_USERAGENT, "kvnode");
  CURLcode code = kv_curl_send(handle, url, headers, body, bytes, timeout_milliseconds,
                               &response->status, response, kv_curl_keep);
  curl_off_t retry_after = 0;
  curl_easy_getinfo(handle, CURLINFO_RETRY_AFTER, &retry_after);
  response->retry_after = (long)retry_after;
  return code;
}

static inline void kv_curl_use_files(CURL *handle, const char *authority, const char *certificate,
                                     const char *key) {
  if (*authority) {
    curl_easy_setopt(handle, CURLOPT_CAINFO, authority);
    curl_easy_setopt(handle, CURLOPT_CAPATH, NULL);
  }
  if (*certificate) curl_easy_setopt(handle, CURLOPT_SSLCERT, certificate);
  if (*key) curl_easy_setopt(handle, CURLOPT_SSLKEY, key);
}

// Posts JSON, and passes the response to `receive`. The header and the paths of the PEM files may
// be empty. `failure` has CURL_ERROR_SIZE bytes for the description of an error.
static inline CURLcode kv_curl_post_json(CURL *handle, const char *url, const char *body,
                                         const char *header, const char *authority,
                                         const char *certificate, const char *key,
                                         long timeout_milliseconds, long *status, char *failure,
                                         void *context, curl_write_callback receive) {
  if (!handle) return CURLE_FAILED_INIT;
  struct curl_slist *headers = curl_slist_append(NULL, "Content-Type: application/json");
  if (headers && *header) curl_slist_append(headers, header);
  kv_curl_use_files(handle, authority, certificate, key);
  curl_easy_setopt(handle, CURLOPT_HTTP_VERSION, (long)CURL_HTTP_VERSION_1_1);
  curl_easy_setopt(handle, CURLOPT_ERRORBUFFER, failure);
  CURLcode code = kv_curl_send(handle, url, headers, body, (long)strlen(body),
                               timeout_milliseconds, status, context, receive);
  if (!*failure) strncpy(failure, curl_easy_strerror(code), CURL_ERROR_SIZE - 1);
  curl_easy_setopt(handle, CURLOPT_ERRORBUFFER, NULL);
  return code;
}

typedef struct {
  unsigned char *bytes;
  size_t count, capacity;
} kv_curl_buffer;

// Ends the transfer with CURLE_WRITE_ERROR if the buffer is too small.
static inline size_t kv_curl_fill(char *data, size_t size, size_t count, void *context) {
  kv_curl_buffer *buffer = context;
  if (size * count > buffer->capacity - buffer->count) return 0;
  memcpy(buffer->bytes + buffer->count, data, size * count);
  buffer->count += size * count;
  return size * count;
}

// Sends a request with an AWS signature, and follows no redirect. A request without a body has
// `bytes` 0. Only https uses the proxy of the environment, because that proxy sees no headers.
// `authority` and `failure` are those of kv_curl_post_json.
static inline CURLcode kv_curl_signed(CURL *handle, const char *method, const char *url,
                                      struct curl_slist *headers, const char *scope,
                                      const char *key_id, const char *secret, const char *authority,
                                      const void *body, long bytes, long stall_seconds,
                                      long *status, kv_curl_buffer *response, char *failure) {
  if (!handle || !headers) return CURLE_FAILED_INIT;
  curl_easy_reset(handle);
  kv_curl_use_files(handle, authority, "", "");
  if (*method == 'P') {
    curl_easy_setopt(handle, CURLOPT_POSTFIELDSIZE_LARGE, (curl_off_t)bytes);
    curl_easy_setopt(handle, CURLOPT_POSTFIELDS, bytes ? body : "");
  }
  if (strncmp(url, "https:", 6) != 0) curl_easy_setopt(handle, CURLOPT_PROXY, "");
  curl_easy_setopt(handle, CURLOPT_CUSTOMREQUEST, method);
  curl_easy_setopt(handle, CURLOPT_HTTPHEADER, headers);
  curl_easy_setopt(handle, CURLOPT_HTTP_VERSION, (long)CURL_HTTP_VERSION_1_1);
  curl_easy_setopt(handle, CURLOPT_USERAGENT, "kvctl");
  curl_easy_setopt(handle, CURLOPT_USERNAME, key_id);
  curl_easy_setopt(handle, CURLOPT_PASSWORD, secret);
  curl_easy_setopt(handle, CURLOPT_NOSIGNAL, 1L);
  curl_easy_setopt(handle, CURLOPT_CONNECTTIMEOUT, 10L);
  curl_easy_setopt(handle, CURLOPT_LOW_SPEED_LIMIT, 1024L);
  curl_easy_setopt(handle, CURLOPT_LOW_SPEED_TIME, stall_seconds);
  curl_easy_setopt(handle, CURLOPT_WRITEFUNCTION, kv_curl_fill);
  curl_easy_setopt(handle, CURLOPT_WRITEDATA, response);
  curl_easy_setopt(handle, CURLOPT_ERRORBUFFER, failure);
  // Without this option, libcurl would send the secret in a Basic authorization.
  CURLcode code = curl_easy_setopt(handle, CURLOPT_AWS_SIGV4, scope);
  if (code == CURLE_OK) code = curl_easy_setopt(handle, CURLOPT_URL, url);
  if (code == CURLE_OK) code = curl_easy_perform(handle);
  curl_easy_getinfo(handle, CURLINFO_RESPONSE_CODE, status);
  if (!*failure) strncpy(failure, curl_easy_strerror(code), CURL_ERROR_SIZE - 1);
  curl_easy_setopt(handle, CURLOPT_ERRORBUFFER, NULL);
  curl_easy_setopt(handle, CURLOPT_HTTPHEADER, NULL);
  return code;
}

// Returns a header of the last response, or an empty string.
static inline const char *kv_curl_header(CURL *handle, const char *name) {
  struct curl_header *header;
  return curl_easy_header(handle, name, 0, CURLH_HEADER, -1, &header) ? "" : header->value;
}

// Opens a connection for another protocol, with TLS if the scheme is https. The paths and `failure`
// are those of kv_curl_post_json.
static inline CURLcode kv_curl_connect(CURL *handle, const char *url, const char *authority,
                                       const char *certificate, const char *key,
                                       long timeout_milliseconds, char *failure) {
  if (!handle) return CURLE_FAILED_INIT;
  kv_curl_use_files(handle, authority, certificate, key);
  curl_easy_setopt(handle, CURLOPT_CONNECT_ONLY, 1L);
  curl_easy_setopt(handle, CURLOPT_SSL_ENABLE_ALPN, 0L);
  curl_easy_setopt(handle, CURLOPT_NOSIGNAL, 1L);
  curl_easy_setopt(handle, CURLOPT_CONNECTTIMEOUT_MS, timeout_milliseconds);
  curl_easy_setopt(handle, CURLOPT_ERRORBUFFER, failure);
  CURLcode code = curl_easy_setopt(handle, CURLOPT_URL, url);
  if (code == CURLE_OK) code = curl_easy_setopt(handle, CURLOPT_PROXY, "");
  if (code == CURLE_OK) code = curl_easy_perform(handle);
  if (!*failure) strncpy(failure, curl_easy_strerror(code), CURL_ERROR_SIZE - 1);
  curl_easy_setopt(handle, CURLOPT_ERRORBUFFER, NULL);
  return code;
}

static inline bool kv_curl_wait(CURL *handle, short events, long timeout_milliseconds) {
  struct pollfd entry = {.fd = -1, .events = events};
  curl_easy_getinfo(handle, CURLINFO_ACTIVESOCKET, &entry.fd);
  int ready = poll(&entry, 1, timeout_milliseconds < INT_MAX ? timeout_milliseconds : INT_MAX);
  return ready > 0 || (ready < 0 && errno == EINTR);
}

// Sends all bytes on a connection of kv_curl_connect.
static inline CURLcode kv_curl_write(CURL *handle, const unsigned char *bytes, size_t count,
                                     long timeout_milliseconds) {
  for (size_t done = 0, sent = 0; done < count; done += sent) {
    CURLcode code;
    while ((code = curl_easy_send(handle, bytes + done, count - done, &sent)) == CURLE_AGAIN) {
      if (!kv_curl_wait(handle, POLLOUT, timeout_milliseconds)) return CURLE_OPERATION_TIMEDOUT;
    }
    if (code != CURLE_OK) return code;
  }
  return CURLE_OK;
}

// Waits for bytes on such a connection. `count` is 0 at its end.
static inline CURLcode kv_curl_read(CURL *handle, unsigned char *bytes, size_t capacity,
                                    size_t *count, long timeout_milliseconds) {
  CURLcode code;
  while ((code = curl_easy_recv(handle, bytes, capacity, count)) == CURLE_AGAIN) {
    if (!kv_curl_wait(handle, POLLIN, timeout_milliseconds)) return CURLE_OPERATION_TIMEDOUT;
  }
  return code;
}
