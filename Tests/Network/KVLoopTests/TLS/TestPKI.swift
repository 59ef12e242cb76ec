import Foundation
import KVTLS
import TestSupport

/// A temporary directory with certificates that the `openssl` program generates once per process.
final class TestPKI: Sendable {
  private static let script = #"""
    set -e
    cat >ca.cnf <<END
    [ca]
    default_ca = own
    [own]
    database = index
    new_certs_dir = .
    rand_serial = yes
    unique_subject = no
    default_md = sha256
    copy_extensions = copy
    policy = any
    [any]
    commonName = optional
    END
    : >index
    ec='-newkey ec -pkeyopt ec_paramgen_curve:P-256'
    root() {
      openssl req -x509 $ec -nodes -keyout $1.key -out $1.crt -subj "/CN=$1" -days $2
    }
    # Arguments: name, CA, subject, key options, extension, validity options.
    issue() {
      openssl req -new $4 -nodes -keyout $1.key -out request -subj "$3" -addext "$5"
      openssl ca -batch -config ca.cnf -notext -preserveDN -in request -out $1.crt \
        -cert $2.crt -keyfile $2.key ${6:--days 10}
    }
    names='subjectAltName=DNS:localhost,DNS:*.db.test,IP:127.0.0.1,IP:::1'
    root ca 100
    root other 200
    issue node ca /CN=kvnode-1 "$ec" "$names"
    issue user ca /CN=alice "$ec" extendedKeyUsage=clientAuth
    issue foreign other /CN=kvnode-2 "$ec" "$names"
    issue nameless ca /CN=localhost "$ec" extendedKeyUsage=serverAuth
    issue twice ca /CN=alice/CN=kvnode-1 "$ec" "$names"
    issue kelvin ca "/CN=$(printf '\342\204\252')ate" "$ec -utf8" "$names"
    issue rsa ca /CN=rsa '-newkey rsa:2048' "$names"
    issue weak ca /CN=weak '-newkey rsa:1024' "$names"
    issue expired ca /CN=old "$ec" "$names" '-startdate 20010101000000Z -enddate 20020101000000Z'
    issue future ca /CN=new "$ec" "$names" '-startdate 29000101000000Z -enddate 29010101000000Z'
    issue middle ca /CN=middle "$ec" basicConstraints=critical,CA:TRUE '-days 50'
    issue leaf middle /CN=leaf "$ec" "$names"
    issue nul ca /CN=kvnode-1@evil "$ec" "$names"
    openssl x509 -in nul.crt -outform der -out der.crt
    LC_ALL=C sed 's/1@evil/1\x00evil/' der.crt |
      openssl x509 -inform der -x509toreq -key nul.key -outform pem -out request
    openssl x509 -req -in request -CA ca.crt -CAkey ca.key -out nul.crt
    cat leaf.crt middle.crt >chain.crt
    cp leaf.key chain.key
    cat other.crt ca.crt >both.crt
    openssl rsa -in rsa.key -traditional -out pkcs1.key
    { openssl ecparam -name prime256v1; openssl ec -in node.key; } >sec1.key
    openssl pkey -in node.key -aes128 -passout pass:secret -out locked.key
    openssl ec -in node.key -aes128 -passout pass:secret -out legacy.key
    """#

  private static let contents = Result { () throws -> [String: Data] in
    let temporary = try TemporaryDirectory()
    let directory = temporary.url
    let shell = try Program(["sh", "-c", script], in: directory)
    let (status, output) = shell.finish()
    guard status == 0 else { throw TestFailure("openssl failed: \(output.suffix(400))") }
    let names = try FileManager.default.contentsOfDirectory(atPath: directory.path)
    return try Dictionary(
      uniqueKeysWithValues: names.filter { $0.hasSuffix(".crt") || $0.hasSuffix(".key") }.map {
        ($0, try Data(contentsOf: directory.appendingPathComponent($0)))
      })
  }

  private let temporary: TemporaryDirectory
  private var directory: URL { temporary.url }

  init() throws {
    temporary = try TemporaryDirectory()
    for (name, data) in try Self.contents.get() { try write(data, to: name) }
  }

  func path(_ name: String) -> String { directory.appendingPathComponent(name).path }
  func text(_ name: String) throws -> String {
    try String(contentsOfFile: path(name), encoding: .utf8)
  }

  func write(_ data: Data, to name: String) throws {
    // `Data.write` would wait for an fsync.
    let descriptor = unsafe open(path(name), O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC, 0o600)
    try FileHandle(fileDescriptor: descriptor, closeOnDealloc: true).write(contentsOf: data)
  }

  func copy(_ source: String, to name: String) throws {
    try write(Data(text(source).utf8), to: name)
  }

  func context(_ name: String?, key: String? = nil, trusting: String = "ca") throws -> TLSContext {
    try TLSContext(
      TLSFiles(
        authority: path("\(trusting).crt"), certificate: name.map { path("\($0).crt") },
        key: (key ?? name).map { path("\($0).key") }))
  }

  /// Starts `openssl` in the directory. It is ended after 20 s at the latest.
  func openssl(_ arguments: String) throws -> Program {
    try Program(
      ["timeout", "20", "openssl"] + arguments.split(separator: " ").map(String.init),
      in: directory)
  }
}

/// A child process whose standard input stays open until `finish`.
final class Program {
  private let process = Process()
  private let input = Pipe()
  private let output = Pipe()
  private var seen = ""

  init(_ arguments: [String], in directory: URL) throws {
    process.executableURL = URL(fileURLWithPath: "/usr/bin/env")
    process.arguments = arguments
    process.currentDirectoryURL = directory
    process.standardInput = input
    process.standardOutput = output
    process.standardError = output
    try process.run()
  }

  func send(_ text: String) throws {
    try input.fileHandleForWriting.write(contentsOf: Data(text.utf8))
  }

  /// Reads until the output contains `text` or ends. Returns all output so far.
  func read(until text: String) -> String {
    while !seen.contains(text) {
      let data = output.fileHandleForReading.availableData
      if data.isEmpty { break }
      seen += String(decoding: data, as: UTF8.self)
    }
    return seen
  }

  @discardableResult
  func finish() -> (status: Int32, output: String) {
    try? input.fileHandleForWriting.close()
    let all = read(until: "\u{10FFFF}")
    while process.isRunning { Thread.sleep(forTimeInterval: 0.001) }
    return (process.terminationStatus, all)
  }
}
