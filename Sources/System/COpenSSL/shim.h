#pragma once
#include <openssl/bn.h>
#include <openssl/ec.h>
#include <openssl/err.h>
#include <openssl/evp.h>
#include <openssl/pem.h>
#include <openssl/rand.h>
#include <openssl/ssl.h>
#include <openssl/x509v3.h>

#if OPENSSL_VERSION_MAJOR < 3
#error "kvstore needs OpenSSL 3.0 or later"
#endif

// Swift imports neither function-like macros nor variadic functions.

static const uint64_t KV_SSL_OP_NO_RENEGOTIATION = SSL_OP_NO_RENEGOTIATION;
static const uint64_t KV_SSL_OP_NO_TICKET = SSL_OP_NO_TICKET;
static const uint64_t KV_SSL_OP_NO_COMPRESSION = SSL_OP_NO_COMPRESSION;
static const uint64_t KV_SSL_OP_CIPHER_SERVER_PREFERENCE = SSL_OP_CIPHER_SERVER_PREFERENCE;

static inline void kv_openssl_free(void *memory) { OPENSSL_free(memory); }

static inline EVP_PKEY *kv_ec_generate(const char *curve) { return EVP_EC_gen(curve); }

static inline STACK_OF(X509) * kv_x509_stack_new(void) { return sk_X509_new_null(); }
static inline void kv_x509_stack_free(STACK_OF(X509) * stack) { sk_X509_free(stack); }
static inline int kv_x509_stack_count(STACK_OF(X509) * stack) { return sk_X509_num(stack); }

static inline int kv_x509_stack_push(STACK_OF(X509) * stack, X509 *certificate) {
  return sk_X509_push(stack, certificate);
}

static inline X509 *kv_x509_stack_value(STACK_OF(X509) * stack, int index) {
  return sk_X509_value(stack, index);
}
