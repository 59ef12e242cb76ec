import KVBase
import Testing

@testable import KVGRPC

@Suite struct CallHeadersTests {
  private func headers(_ fields: [(name: String, value: String)]) -> CallHeaders {
    var headers = CallHeaders()
    for field in fields {
      unsafe Array(field.name.utf8).withUnsafeBytes { name in
        unsafe Array(field.value.utf8).withUnsafeBytes { unsafe headers.add(name: name, value: $0) }
      }
    }
    return headers
  }

  @Test func aTimeoutHasUpToEightDigitsAndAUnit() {
    let valid: [(String, TimeAmount)] = [
      ("7n", TimeAmount(nanoseconds: 7)), ("7u", .microseconds(7)), ("7m", .milliseconds(7)),
      ("99999999S", .seconds(99_999_999)), ("2M", .seconds(120)), ("2H", .seconds(7_200)),
      ("99999999H", .seconds(3_600_000_000)),
    ]
    for (text, expected) in valid { #expect(headers([("grpc-timeout", text)]).timeout == expected) }
    for text in ["", "S", "7", "7s", "-7S", "1.5S", "100000000S"] {
      #expect(headers([("grpc-timeout", text)]).hasMalformedTimeout, "\(text)")
    }
  }

  @Test func onlyGRPCWithProtobufIsAccepted() {
    for suffix in ["", "+proto", "+Proto; a=b", ";a=b"] {
      #expect(headers([("content-type", "application/grpc" + suffix)]).isGRPC, "\(suffix)")
    }
    for suffix in ["-web", "-web+proto", "-web-text", "+json", "+protobuf2", "x"] {
      #expect(!headers([("content-type", "application/grpc" + suffix)]).isGRPC, "\(suffix)")
    }
  }

  @Test func theTokenFieldOverridesTheAuthorizationField() {
    let fields = [("token", "first"), ("authorization", "bEaReR second")]
    #expect(headers(fields).token == "first")
    #expect(headers(fields.reversed()).token == "first")
    #expect(headers([fields[1]]).token == "second")
  }

  @Test func aLongValueIsCutOffButCountsInFull() {
    let parsed = headers([(":path", String(repeating: "p", count: 1_000))])
    #expect(parsed.path.count == GRPCLimits.valueBytes)
    #expect(parsed.bytes == 5 + 1_000 + 32)
  }
}
