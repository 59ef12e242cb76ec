import KVBase
import KVCommandLine
import Testing

@testable import KVArchive

@Suite struct BackupKeyTests {
  private static let digits = "0123456789abcdef0123456789abcdef"

  private func derived(_ text: String) throws -> [UInt8] {
    try BackupKey(text, path: "key").derive("test", salt: "salt")
  }

  @Test(arguments: [
    digits + "\n", "\n \(digits)\t\n\n", digits.uppercased(), "0123456789abcdef\n0123456789abcdef",
  ])
  func theLayoutOfAKeyDoesNotMatter(text: String) throws {
    #expect(try derived(text) == derived(Self.digits))
  }

  @Test func theCaseOfBase64Matters() throws {
    #expect(try derived(Self.digits + "x=") != derived(Self.digits + "X="))
  }

  @Test(arguments: [
    "\n", String(digits.dropLast()), String(repeating: "01", count: 32), "'\(digits)'",
    "correct horse battery staple and some more", "my-company-production-backup-key-2025",
    "my_company_production_backup_key_2025",
  ])
  func aShortRepetitiveOrMalformedKeyIsRefusedWithoutBeingShown(text: String) {
    let error = #expect(throws: UsageError.self) { try derived(text) }
    #expect(error?.description.contains(text) == false)
  }
}
