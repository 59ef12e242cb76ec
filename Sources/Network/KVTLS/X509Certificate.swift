internal import COpenSSL
internal import Glibc
package import KVBase

/// A reference to a parsed certificate. Descriptions contain only printable ASCII, because a peer
/// chooses their content.
@safe
package final class X509Certificate {
  package let raw: OpaquePointer

  package init(owning raw: OpaquePointer) { unsafe self.raw = raw }

  convenience init?(retaining raw: OpaquePointer?) {
    guard let raw = unsafe raw, unsafe X509_up_ref(raw) == 1 else { return nil }
    unsafe self.init(owning: raw)
  }

  deinit { unsafe X509_free(raw) }

  /// The subject's common name. `nil` if it has none or several, or if the name is empty or is not
  /// printable ASCII. Swift's `==` treats some other characters as ASCII, such as U+212A as `K`.
  package var commonName: String? { unsafe Self.commonName(in: X509_get_subject_name(raw)) }

  /// `nil` without a `commonName`.
  package var identity: CertificateIdentity? {
    commonName.map { CertificateIdentity(commonName: $0, issuedMilliseconds: issueTime) }
  }

  /// The certificates of `kvctl` start this early, so that a machine with a slow clock accepts them
  /// at once.
  package static let backdatingSeconds: Int = 3600

  /// Returns a new serial number, which records the exact time of issue. It has the 20 bytes that
  /// RFC 5280 allows: u8 0x40, the u64 time and 11 random bytes.
  package static func serialNumber(issuedMilliseconds: UInt64) -> [UInt8] {
    var writer = ByteWriter()
    writer.append(UInt8(0x40))
    writer.append(issuedMilliseconds)
    writer.append(raw: Crypto.randomBytes(11))
    return writer.take().array
  }

  /// Another issuer's serial number does not fit the start of the validity period. That start is
  /// then the only known time, and an issuer that backdates it only causes more refusals.
  private var issueTime: UInt64 {
    let serial = unsafe X509_get0_serialNumber(raw)
    guard unsafe ASN1_STRING_length(serial) == 20 else { return start }
    let digits = unsafe Array(UnsafeBufferPointer(start: ASN1_STRING_get0_data(serial), count: 20))
    let time: UInt64 = Bytes(digits).load(UInt64.self, at: 1)
    return time / 1000 == start / 1000 + UInt64(Self.backdatingSeconds) ? time : start
  }

  /// The issuer's common name, by the same rules.
  package var issuerName: String? { unsafe Self.commonName(in: X509_get_issuer_name(raw)) }

  private static func commonName(in name: OpaquePointer?) -> String? {
    let index = unsafe X509_NAME_get_index_by_NID(name, NID_commonName, -1)
    guard index >= 0, unsafe X509_NAME_get_index_by_NID(name, NID_commonName, index) < 0 else {
      return nil
    }
    var text: UnsafeMutablePointer<UInt8>? = nil
    let count = unsafe ASN1_STRING_to_UTF8(
      &text, X509_NAME_ENTRY_get_data(X509_NAME_get_entry(name, index)))
    defer { unsafe kv_openssl_free(text) }
    guard count > 0 else { return nil }
    let bytes = unsafe Array(UnsafeBufferPointer(start: text, count: Int(count)))
    guard bytes.allSatisfy({ (0x20..<0x7F).contains($0) }) else { return nil }
    return String(validating: bytes, as: UTF8.self)
  }

  /// The end of the validity period in wall-clock milliseconds, or 0 if it is malformed.
  package var expiry: UInt64 { unsafe Self.milliseconds(X509_get0_notAfter(raw)) }
  var start: UInt64 { unsafe Self.milliseconds(X509_get0_notBefore(raw)) }

  private static func milliseconds(_ encoded: UnsafePointer<ASN1_TIME>?) -> UInt64 {
    var time = unsafe tm()
    guard unsafe ASN1_TIME_to_tm(encoded, &time) == 1 else { return 0 }
    return UInt64(max(0, unsafe timegm(&time))) * 1000
  }

  package var subject: String { unsafe Self.describe(name: X509_get_subject_name(raw)) }
  package var issuer: String { unsafe Self.describe(name: X509_get_issuer_name(raw)) }
  var notBefore: String { unsafe Self.describe(time: X509_get0_notBefore(raw)) }
  var notAfter: String { unsafe Self.describe(time: X509_get0_notAfter(raw)) }

  /// The subject alternative names, such as `DNS:db1, IP Address:10.0.0.1`.
  var alternativeNames: String? {
    let index = unsafe X509_get_ext_by_NID(raw, NID_subject_alt_name, -1)
    guard index >= 0 else { return nil }
    return unsafe Self.printed { unsafe X509V3_EXT_print($0, X509_get_ext(raw, index), 0, 0) }
  }

  private static func describe(name: OpaquePointer?) -> String {
    unsafe printed { unsafe X509_NAME_print_ex($0, name, 0, UInt(XN_FLAG_SEP_CPLUS_SPC)) }
  }

  private static func describe(time: UnsafePointer<ASN1_TIME>?) -> String {
    unsafe printed { unsafe ASN1_TIME_print_ex($0, time, UInt(ASN1_DTFLGS_ISO8601)) }
  }

  /// Returns the start of the text that `write` writes to a BIO.
  private static func printed(_ write: (OpaquePointer) -> Int32) -> String {
    guard let bio = unsafe BIO_new(BIO_s_mem()) else { return "" }
    defer { unsafe BIO_free(bio) }
    _ = unsafe write(bio)
    var bytes = [UInt8](repeating: 0, count: 200)
    let capacity = Int32(bytes.count)
    let count = unsafe BIO_read(bio, &bytes, capacity)
    let shown = bytes.prefix(max(0, Int(count))).map {
      (0x20..<0x7F).contains($0) ? $0 : UInt8(ascii: "?")
    }
    return String(decoding: shown, as: UTF8.self) + (count == capacity ? "..." : "")
  }
}
