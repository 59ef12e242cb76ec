import Foundation
import KVClient
import KVClientFoundation
import TestSupport
import Testing

@testable import Loopback

@Suite(.ownProcess, .timeLimit(.minutes(1))) struct FoundationValueTests {
  private struct User: Codable, Equatable {
    var name: String
    var scores: [Double]
  }

  @Test func dataAndCodableValuesRoundTrip() async throws {
    let server = try await LoopbackServer.start()
    defer { server.stop() }
    let client = try Client(endpoints: [server.endpoint])
    // A slice does not start at index 0.
    let data = Data([9, 0, 0xff, 0xfe]).dropFirst()
    try await client.put(data, data)
    #expect(try await client.get(data)?.data == Data([0, 0xff, 0xfe]))
    for try await entry in client.scan() { #expect(entry.keyData == data) }
    let user = User(name: "a/b", scores: [1.5])
    try await client.keyspace("default").put("u", .json(user))
    #expect(try await client.get("u")?.text == #"{"name":"a/b","scores":[1.5]}"#)
    #expect(try await client.get("u")?.decode(User.self) == user)
    let expected = Condition.value(try Data.json(user).keyBytes)
    #expect(try await client.compareAndSet("u", expected: expected, .json("text")) != nil)
    #expect(try await client.get("u")?.text == "\"text\"")
    await client.close()
  }

  @Test func aCustomCoderIsUsed() throws {
    let encoder = JSONEncoder()
    encoder.dateEncodingStrategy = .secondsSince1970
    let decoder = JSONDecoder()
    decoder.dateDecodingStrategy = .secondsSince1970
    let date = Date(timeIntervalSince1970: 60)
    let value = try Value(bytes: .json(date, encoder: encoder))
    #expect(value.text == "60")
    #expect(try value.decode(Date.self, decoder: decoder) == date)
  }

  @Test(arguments: [
    ("tea", "not valid JSON"), (#"{"name":"a"}"#, "field 'scores' is missing"),
    (#"{"name":"a","scores":[1,"x"]}"#, "field 'scores.1': "),
  ])
  func aDecodingErrorNamesItsCause(text: String, cause: String) {
    let error = #expect(throws: KVError.self) { try Value(bytes: text).decode(User.self) }
    #expect(error?.message.hasPrefix("cannot decode User from JSON: ") == true)
    #expect(error?.message.contains(cause) == true, "\(error?.message ?? "")")
  }

  @Test func anEncodingErrorIsDefinite() {
    let error = #expect(throws: KVError.self) { try Data.json(User(name: "", scores: [.nan])) }
    #expect(error?.outcome == .rejected && error?.kind == .invalidArgument)
  }

  @Test func theLocalizedDescriptionIsTheMessage() {
    let error = KVError(outcome: .rejected, kind: .notFound, message: "no such keyspace")
    #expect(error.localizedDescription == "no such keyspace")
    #expect((error as any Error).localizedDescription == "no such keyspace")
  }
}
