internal import COpenSSL

/// A private key with its public key.
@safe final class PrivateKey {
  let handle: OpaquePointer

  private init(owning handle: OpaquePointer) { unsafe self.handle = handle }
  deinit { unsafe EVP_PKEY_free(handle) }

  /// Generates an ECDSA key on the curve P-256.
  static func generate() throws(CertificateError) -> PrivateKey {
    guard let handle = unsafe kv_ec_generate("P-256") else {
      throw .openSSL("cannot generate a key")
    }
    return unsafe PrivateKey(owning: handle)
  }

  /// Returns `nil` unless `text` contains an unencrypted key.
  static func decode(_ text: [UInt8]) -> PrivateKey? {
    unsafe PEM.decode(text) { input, passPhrase in
      guard let handle = unsafe PEM_read_bio_PrivateKey(input, nil, nil, passPhrase) else {
        return nil
      }
      return unsafe PrivateKey(owning: handle)
    }
  }

  /// Returns the key as unencrypted PKCS #8.
  func encoded() throws(CertificateError) -> [UInt8] {
    try unsafe PEM.encode { unsafe PEM_write_bio_PrivateKey($0, handle, nil, nil, 0, nil, nil) }
  }
}
