internal import KVBase
package import KVCommand
package import KVLoop
package import KVNodeContract
package import KVRocks
package import KVTLS
internal import KVWire

/// The settings of `kvnode`: the core's configuration plus the settings that only the server needs.
package struct ServerConfiguration: Sendable {
  /// The core's configuration. Its `directoryID` and `clusterID` are filled in from the data
  /// directory.
  package var node: NodeConfiguration
  package var dataDirectory: String
  /// The listen address as `host:port`. Other nodes use this node's entry in `node.members`
  /// instead.
  package var listen: String
  /// How long a start waits for the host name in `listen` to resolve.
  var listenNameTimeout = TimeAmount.seconds(15)
  /// The address of the HTTP port as `host:port`, or `nil` if there is none.
  package var http: String?
  /// File descriptors that the process needs for other purposes, such as the HTTP port.
  package var reservedDescriptors = 0
  /// The connections that front ends with several loops can keep open to the node's own port.
  package var pooledClients = 0
  /// The node's port shares this budget with the front ends.
  package let budget = RequestBudget()
  package let clientDescriptors = ClientDescriptors()
  package var eventsFile: String?
  /// The file of the audit log, or `nil` to write audit records to the node's log output.
  package var auditFile: String?
  /// The node's certificate files. They are set unless `node.security.mode` is `off`.
  package var tlsFiles: TLSFiles?
  /// The contents of `tlsFiles` after `loadCertificates`. SIGHUP updates them in place.
  package var tls: TLSContext?
  package var tracing = TracingSettings()
  /// Size of the state store's block cache in bytes, or `nil` for the default.
  package var cacheBytes: Int?
  /// Size of the state store's record cache in bytes, or `nil` for the default.
  package var recordCacheBytes: Int?
  package var rocksOverrides: RocksOverrides = RocksOverrides()
  /// Bootstrap settings that the operator specified explicitly, or `nil` if not specified. They
  /// have no effect once the cluster is bootstrapped.
  package var givenPartitions: Int?
  package var givenReplication: Int?
  package var givenMode: KeyspaceMode?
  /// This node's zone according to `--zone` or `--zones`, or an empty string. Once the node is a
  /// member, the cluster map decides.
  package var givenZone = ""
  /// The addresses of `--join`. With any, the node should belong to a cluster that other nodes
  /// created.
  package var contacts: [String] = []
  /// Size of a log segment in bytes. Small segments are for tests.
  package var segmentBytes = defaultSegmentBytes
  static let defaultSegmentBytes = 16 << 20

  package init(node: NodeConfiguration, dataDirectory: String, listen: String) {
    self.node = node
    self.dataDirectory = dataDirectory
    self.listen = listen
    self.node.security.sha256 = { Crypto.sha256($0) }
  }

  /// The context for connections to other nodes, or `nil` if they are in plaintext.
  package var outboundTLS: TLSContext? { node.security.mode == .accept ? nil : tls }
}
