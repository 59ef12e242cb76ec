#pragma once
#include <curl/curl.h>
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

// Posts a protobuf message over http or https. It uses no proxy and follows no redirect.
static inline CURLcode kv_curl_post(CURL *handle, const char *url, const void *body, long bytes,
                                    long timeout_milliseconds, kv_curl_response *response) {
  if (!handle) return CURLE_FAILED_INIT;
  struct curl_slist *headers = curl_slist_append(NULL, "Content-Type: application/x-protobuf");
  if (!headers) return CURLE_OUT_OF_MEMORY;
  // Do not wait for "100 Continue" before a large body.
  curl_slist_append(headers, "Expect:");
  curl_easy_setopt(handle, CURLOPT_HTTPHEADER, headers);
  curl_easy_setopt(handle, CURLOPT_USERAGENT, "kvnode");
  curl_easy_setopt(handle, CURLOPT_FOLLOWLOCATION, 0L);
  curl_easy_setopt(handle, CURLOPT_NOSIGNAL, 1L);
  curl_easy_setopt(handle, CURLOPT_TIMEOUT_MS, timeout_milliseconds);
  curl_easy_setopt(handle, CURLOPT_WRITEFUNCTION, kv_curl_keep);
  curl_easy_setopt(handle, CURLOPT_WRITEDATA, response);
  curl_easy_setopt(handle, CURLOPT_POSTFIELDSIZE, bytes);
  curl_easy_setopt(handle, CURLOPT_POSTFIELDS, body);
  CURLcode code = curl_easy_setopt(handle, CURLOPT_URL, url);
  if (code == CURLE_OK) code = curl_easy_setopt(handle, CURLOPT_PROXY, "");
  if (code == CURLE_OK) code = curl_easy_setopt(handle, CURLOPT_PROTOCOLS_STR, "http,https");
  if (code == CURLE_OK) code = curl_easy_perform(handle);
  curl_off_t retry_after = 0;
  curl_easy_getinfo(handle, CURLINFO_RESPONSE_CODE, &response->status);
  curl_easy_getinfo(handle, CURLINFO_RETRY_AFTER, &retry_after);
  response->retry_after = (long)retry_after;
  curl_easy_setopt(handle, CURLOPT_HTTPHEADER, NULL);
  curl_slist_free_all(headers);
  return code;
}
