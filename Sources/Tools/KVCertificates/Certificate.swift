internal import COpenSSL
internal import Glibc

/// An X.509 certificate.
@safe final class Certificate {
  let handle: OpaquePointer

  init(owning handle: OpaquePointer) { unsafe self.handle = handle }
  deinit { unsafe X509_free(handle) }

  /// Returns the certificates in `text`, or `nil` if there are none or one is damaged.
  static func decode(_ text: [UInt8]) -> [Certificate]? {
    unsafe PEM.decode(text) { input, passPhrase in
      var found: [Certificate] = []
      while let handle = unsafe PEM_read_bio_X509(input, nil, nil, passPhrase) {
        found.append(unsafe Certificate(owning: handle))
      }
      let isAtEnd = ERR_GET_REASON(ERR_peek_last_error()) == PEM_R_NO_START_LINE
      return isAtEnd && !found.isEmpty ? found : nil
    }
  }

  func encoded() throws(CertificateError) -> [UInt8] {
    try unsafe PEM.encode { unsafe PEM_write_bio_X509($0, handle) }
  }

  var commonName: String { unsafe Self.commonName(in: X509_get_subject_name(handle)) }
  var issuerName: String { unsafe Self.commonName(in: X509_get_issuer_name(handle)) }

  /// The end of the validity period in seconds since 1970, or 0 if it is malformed.
  var expiry: Int {
    var parts = unsafe tm()
    guard unsafe ASN1_TIME_to_tm(X509_get0_notAfter(handle), &parts) == 1 else { return 0 }
    return unsafe timegm(&parts)
  }

  var hosts: [CertificateHost] {
    guard let raw = unsafe X509_get_ext_d2i(handle, NID_subject_alt_name, nil, nil) else {
      return []
    }
    let names = OpaquePointer(raw)
    defer { unsafe GENERAL_NAMES_free(names) }
    let count = unsafe OPENSSL_sk_num(names)
    return (0..<count).compactMap { index in
      let name = unsafe OPENSSL_sk_value(names, index)?.assumingMemoryBound(to: GENERAL_NAME.self)
      var type: Int32 = 0
      let value = unsafe GENERAL_NAME_get0_value(name, &type)
      guard type == GEN_DNS || type == GEN_IPADD else { return nil }
      let bytes = unsafe Self.bytes(of: value?.assumingMemoryBound(to: ASN1_STRING.self))
      return type == GEN_DNS
        ? CertificateHost(name: String(decoding: bytes, as: UTF8.self))
        : CertificateHost(address: bytes)
    }
  }

  func matches(_ key: PrivateKey) -> Bool {
    defer { ERR_clear_error() }
    return unsafe X509_check_private_key(handle, key.handle) == 1
  }

  func isSigned(by authority: Certificate) -> Bool {
    defer { ERR_clear_error() }
    return unsafe X509_verify(handle, X509_get0_pubkey(authority.handle)) == 1
  }

  private static func commonName(in name: OpaquePointer?) -> String {
    let index = unsafe X509_NAME_get_index_by_NID(name, NID_commonName, -1)
    guard index >= 0 else { return "" }
    let text = unsafe bytes(of: X509_NAME_ENTRY_get_data(X509_NAME_get_entry(name, index)))
    return String(decoding: text, as: UTF8.self)
  }

  private static func bytes(of string: UnsafePointer<ASN1_STRING>?) -> [UInt8] {
    let count = unsafe Int(ASN1_STRING_length(string))
    return unsafe Array(UnsafeBufferPointer(start: ASN1_STRING_get0_data(string), count: count))
  }
}
