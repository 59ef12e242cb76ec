#pragma once
#include <curl/curl.h>

// Swift cannot call curl_easy_setopt and curl_easy_getinfo, which are variadic.

static inline CURLcode kv_curl_set_number(CURL *handle, CURLoption option, long value) {
  return curl_easy_setopt(handle, option, value);
}

static inline CURLcode kv_curl_set_pointer(CURL *handle, CURLoption option, const void *value) {
  return curl_easy_setopt(handle, option, value);
}

static inline void kv_curl_set_receiver(CURL *handle, void *context, curl_write_callback receive) {
  curl_easy_setopt(handle, CURLOPT_WRITEFUNCTION, receive);
  curl_easy_setopt(handle, CURLOPT_WRITEDATA, context);
}

static inline void kv_curl_get(CURL *handle, CURLINFO info, void *value) {
  curl_easy_getinfo(handle, info, value);
}
