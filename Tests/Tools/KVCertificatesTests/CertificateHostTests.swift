import KVCertificates
import Testing

@Suite struct CertificateHostTests {
  @Test(arguments: [
    ("kv1", "kv1"), ("KV1.Example.com.:7401", "kv1.example.com"), ("app_kv_1", "app_kv_1"),
    ("10.0.0.1", "10.0.0.1"), ("10.0.0.1:7401", "10.0.0.1"), ("[FD00:0::1]:7401", "fd00::1"),
    ("[::1]", "::1"), ("fd00::1:7401", "fd00::1:7401"), ("[fe80::1%eth0]:7401", "fe80::1"),
  ])
  func aHostIsNormalized(_ text: String, _ expected: String) throws {
    #expect(try CertificateHost(parsing: text).description == expected)
  }

  @Test(arguments: ["0.0.0.0", "0.0.0.0:7401", "::", "[::]:7401", "[0::0]", "*", "*:7401"])
  func aWildcardAddressIsRefused(_ text: String) {
    let error = #expect(throws: CertificateError.self) { try CertificateHost(parsing: text) }
    #expect(error?.description.contains("wildcard") == true)
  }

  @Test(arguments: [
    "", ":7401", "a..b", "a,DNS:b", "*.example.com", "10.0.0.256", "7401", "a:b", "a:99999",
    "https://a", "a b", "bücher.example", "[::1", String(repeating: "a", count: 64),
  ])
  func anInvalidHostIsRefused(_ text: String) {
    let error = #expect(throws: CertificateError.self) { try CertificateHost(parsing: text) }
    #expect(error?.kind == .invalid)
  }
}
