import Testing

@testable import KVCommandLine

@Suite struct HiddenTokenTests {
  @Test func anErrorMessageHidesAMisplacedToken() {
    let token = "kvt_" + String(repeating: "0123456789abcdef", count: 4)
    #expect(
      Console.errorText("kvctl", "unknown command '\(token)'; tokens start with kvt_")
        == "kvctl: unknown command 'kvt_(hidden)'; tokens start with kvt_")
  }
}
