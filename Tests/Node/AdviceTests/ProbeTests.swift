import Foundation
import RealCluster
import TestSupport
import Testing

/// The probes and the service notifications of real nodes.
@Suite(.ownProcess) struct ProbeTests {
  private let nodes: RealNodes
  /// Never started. It supplies a free HTTP address for each node.
  private let http: RealNodes

  init() throws {
    nodes = try RealNodes()
    http = try RealNodes()
  }

  private func start(_ id: Int, of members: ClosedRange<Int>? = nil) throws {
    nodes.extraFlags = ["--http", http.address(id)]
    try nodes.start(id, of: members)
  }

  /// Waits until the response has `status` and a body that starts with `body`.
  private func expect(_ path: String, of id: Int, _ status: Int, _ body: String) throws {
    let target = "/dev/tcp/" + http.address(id).replacing(":", with: "/")
    try nodes.wait("\(status) '\(body)' from \(path) of node \(id)") {
      let arguments = [
        "-c", #"exec 3<>"$0" && printf 'GET %s HTTP/1.0\r\n\r\n' "$1" >&3 && cat <&3"#, target,
        path,
      ]
      let text = try TestProgram("/bin/bash", arguments).run(errors: .inherited).text
      return text.hasPrefix("HTTP/1.1 \(status) ") && text.contains("\r\n\r\n" + body)
    }
  }

  @Test func readinessFollowsTheNodeAndNotTheMajority() throws {
    try start(1)
    try expect("/livez", of: 1, 200, "live\n")
    try expect("/readyz", of: 1, 503, "not ready\nnot_admitted: a new cluster starts")
    for id in 2...3 { try start(id) }
    try nodes.awaitReady()
    for id in 1...3 { try expect("/readyz", of: id, 200, "ready\n") }
    try expect("/", of: 1, 200, "<!doctype html>")
    try expect("/metrics", of: 1, 200, "# HELP kv_")
    try expect("/v1/status", of: 1, 200, "{")

    try nodes.wait("the drain") { try nodes.runKvctl("members", "drain", "1").code == 0 }
    try expect("/readyz", of: 1, 503, "not ready\ndrained: ")
    try expect("/livez", of: 1, 200, "live\n")
    #expect(try nodes.runKvctl("members", "undrain", "1").code == 0)
    try expect("/readyz", of: 1, 200, "ready\n")

    try nodes.stopAll()
    try start(1)
    try expect("/readyz", of: 1, 200, "ready\nwarning: no_majority: ")
    try expect("/livez", of: 1, 200, "live\n")
  }

  @Test(.fullOnly) func aRefillingDiskHoldsBackTheStopOfAnotherNode() throws {
    for id in 1...3 { try start(id) }
    try nodes.awaitReady()
    #expect(try nodes.runKvctl("keyspace", "create", "carts", "--mode", "ap").code == 0)
    // At the lowest rate, the copy outlasts the checks.
    let file = nodes.folder + "/carts.jsonl"
    let value = String(repeating: "v", count: 100_000)
    try (0..<400).map { #"{"key":"\#($0)","value":"\#(value)"}"# }.joined(separator: "\n")
      .write(toFile: file, atomically: false, encoding: .utf8)
    try #require(try nodes.runKvctl("import", file, "--keyspace", "carts").code == 0)
    try #require(try nodes.runKvctl("moves", "limit", "--rate", "1MiB").code == 0)
    #expect(try nodes.runKvctl("moves", "pause").code == 0)
    try nodes.stop(3)
    #expect(try nodes.runKvctl("members", "replace", "3").code == 0)
    nodes.extraFlags = ["--http", http.address(3)]
    try nodes.start(3, in: nodes.folder + "/new", joining: 1)
    try expect("/readyz", of: 3, 503, "not ready\nrefilling: ")
    for id in 1...2 { try expect("/readyz", of: id, 200, "ready\n") }
    let unsafeStop = try nodes.runKvctl("health", "--safe-to-stop", "2")
    #expect(unsafeStop.code == 5 && unsafeStop.text.contains("partition"), "\(unsafeStop.text)")
    #expect(try nodes.runKvctl("health", "--safe-to-stop", "3", "--wait", "60s").code == 0)
    #expect(try nodes.runKvctl("health", "--safe-to-stop", "4").code == 3)

    #expect(try nodes.runKvctl("moves", "limit", "--rate", "1GiB").code == 0)
    try expect("/readyz", of: 3, 200, "ready\n")
    #expect(try nodes.runKvctl("health", "--safe-to-stop", "2", "--wait", "60s").code == 0)
    try nodes.stop(2)
    for key in ["a", "b", "c", "d"] { try nodes.put(key) }
  }

  @Test func aNodeThatIsStillStartingIsLiveButNotReady() throws {
    let contact = try nodes.run(1, of: 1...1)
    try nodes.awaitText("listening on", of: 1)
    kill(contact.processIdentifier, SIGSTOP)
    nodes.extraFlags = ["--http", http.address(2)]
    try nodes.run(2, of: 2...2, joining: 1)
    try nodes.awaitText("serving HTTP on", of: 2)
    try expect("/readyz", of: 2, 503, "not ready\nstarting: ")
    try expect("/metrics", of: 2, 503, "the node is starting")
    try expect("/livez", of: 2, 200, "live\n")
  }

  @Test func aBusyHTTPPortLeavesNoDataDirectory() throws {
    try start(1, of: 1...1)
    let text = try nodes.refusal(of: 2, members: 2...2)
    #expect(text.contains("\(http.address(1)) is in use") && text.contains("with --http"))
    #expect(!FileManager.default.fileExists(atPath: nodes.directory(2)))
  }

  @Test(arguments: [false, true])
  func theServiceManagerIsNotifiedWithoutAQuorum(isAbstract: Bool) throws {
    let name = (isAbstract ? "@" : "") + nodes.folder + "/notify"
    let manager = socket(AF_UNIX, Int32(SOCK_DGRAM.rawValue | SOCK_NONBLOCK.rawValue), 0)
    defer { close(manager) }
    var address = sockaddr_un()
    address.sun_family = sa_family_t(AF_UNIX)
    let bytes = isAbstract ? [0] + name.utf8.dropFirst() : Array(name.utf8)
    unsafe withUnsafeMutableBytes(of: &address.sun_path) { unsafe $0.copyBytes(from: bytes) }
    let status = unsafe withUnsafePointer(to: address) {
      let general = unsafe UnsafeRawPointer($0).assumingMemoryBound(to: sockaddr.self)
      return unsafe bind(manager, general, socklen_t(2 + bytes.count))
    }
    try #require(status == 0)
    func messages() -> [String] {
      var buffer = [UInt8](repeating: 0, count: 1024)
      let count = unsafe recv(manager, &buffer, 1024, 0)
      return count < 0 ? [] : [String(decoding: buffer[..<count], as: UTF8.self)] + messages()
    }

    nodes.prelude = "export NOTIFY_SOCKET='\(name)'"
    try nodes.start(1)
    let ready = "READY=1\nSTATUS=listening on \(nodes.address(1))\n"
    #expect(messages() == ["STATUS=opening the data directory\n", ready])
    try nodes.stop(1)
    #expect(messages() == ["STOPPING=1\nSTATUS=shutting down\n"])
  }
}
