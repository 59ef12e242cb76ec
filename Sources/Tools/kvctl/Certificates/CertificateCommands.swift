internal import KVBase
internal import KVCertificates
internal import KVClient
internal import KVClientCore
internal import KVCommandLine

/// The `kvctl certs` commands. They work on a local directory and contact no cluster.
enum CertificateCommands {
  static let all = [initialize, addNode, addUser, list, renew, rotateAuthority, dropOldAuthority]

  private static let directory = Positional("DIR", "the directory that 'kvctl certs init' created")
  private static let nodesFlag = Flag(
    "nodes", value: "ID=HOST,…", repeats: true, isSetting: false,
    "the names or IP addresses at which nodes and clients reach each node. Repeat an ID to give it"
      + " several. Ports are ignored, so the value of 'kvnode --peers' works. 'certs init' also"
      + " takes a list without IDs, which then count from 1")
  private static let lifetimeFlag = Flag(
    "valid-for", value: "TIME", default: days(CertificateDirectory.lifetime), isSetting: false,
    "lifetime of the certificates; they expire with the CA at the latest")
  private static let authorityLifetimeFlag = Flag(
    "ca-valid-for", value: "TIME", default: days(CertificateDirectory.authorityLifetime),
    isSetting: false, "lifetime of the CA")
  private static let replaceFlag = Flag(
    "replace", isSetting: false, "overwrite an existing certificate and its key")
  private static let rotationNote =
    "A CA rotation has three steps: 'kvctl certs rotate-ca' adds a new CA to ca.crt, 'kvctl certs"
    + " renew' issues certificates from it, and 'kvctl certs drop-old-ca' removes the old CA. After"
    + " each step, copy the changed files to all nodes and clients, send SIGHUP to the nodes, and"
    + " restart the clients. Complete this everywhere before you take the next step."

  private static let initialize = command(
    "init", "create a CA and certificates for nodes and an admin",
    examples: [
      ("kvctl certs init certs --nodes 1=kv1,2=kv2,3=kv3", "for three nodes"),
      ("kvctl certs init certs --nodes 1=kv1,1=10.0.0.1", "for a node with two names"),
    ],
    positionals: [Positional("DIR", "a directory without certificates; created if necessary")],
    flags: [nodesFlag, lifetimeFlag, authorityLifetimeFlag],
    notes: [
      "Run this once for a cluster, on one machine. It writes ca.crt, ca.key, node-ID.crt,"
        + " node-ID.key, user-admin.crt and user-admin.key. Node certificates are also valid for"
        + " localhost, 127.0.0.1 and ::1.",
      "Anyone who has ca.key or a node's key has full access to the cluster. No node needs ca.key."
        + " Exits with 4 if DIR already has certificates or keys.",
    ]
  ) { context, report in
    try PathSetting.requireDirectory(report.path, for: "DIR")
    report.created(
      try CertificateDirectory.create(
        report.path, nodes: nodes(context, needsIDs: false),
        validFor: lifetime(context, lifetimeFlag),
        authorityValidFor: lifetime(context, authorityLifetimeFlag)))
  }

  private static let addNode = command(
    "add-node", "create certificates for more nodes",
    examples: [
      ("kvctl certs add-node certs --nodes 4=kv4", "before node 4 joins"),
      ("kvctl certs add-node certs --nodes 2=kv9 --replace", "change the host of node 2"),
    ],
    flags: [nodesFlag, lifetimeFlag, replaceFlag],
    notes: ["Exits with 4 if a node already has a certificate, unless --replace is given."]
  ) { context, report in
    let nodes = try nodes(context, needsIDs: true)
    let lifetime = try lifetime(context, lifetimeFlag)
    let replaces = context.settings.isOn("replace")
    report.addedNodes(
      try CertificateDirectory(report.path).add(
        nodes: nodes, validFor: lifetime, replaces: replaces))
  }

  private static let addUser = command(
    "add-user", "create a certificate for a user",
    examples: [("kvctl certs add-user certs alice", "write user-alice.crt and user-alice.key")],
    positionals: [directory, Positional("NAME", "the user's name")],
    flags: [lifetimeFlag, replaceFlag],
    notes: [
      "The certificate is accepted only while the cluster has a user with this name: see 'kvctl"
        + " user add'. Exits with 4 if the user already has a certificate, unless --replace is"
        + " given."
    ]
  ) { context, report in
    let name = context.positional(1) ?? ""
    let lifetime = try lifetime(context, lifetimeFlag)
    let replaces = context.settings.isOn("replace")
    report.addedUser(
      name,
      try CertificateDirectory(report.path).add(user: name, validFor: lifetime, replaces: replaces))
  }

  private static let list = command(
    "list", "show certificates with their hosts and expiry",
    examples: [("kvctl certs list /etc/kvstore/certs", "show the certificates of this node")],
    positionals: [Positional("DIR", "a certificate directory; it needs no keys")]
  ) { _, report in
    report.list(try CertificateDirectory(report.path).list())
  }

  private static let renew = command(
    "renew", "replace certificates and their keys",
    examples: [
      ("kvctl certs renew certs", "renew all nodes and users"),
      ("kvctl certs renew certs node-2 user-admin", "renew only these"),
    ],
    positionals: [
      directory,
      Positional("NAME", optional: true, repeats: true, "node-ID or user-NAME (default: all)"),
    ],
    flags: [lifetimeFlag],
    notes: [
      "The new certificates have the same names and hosts, and the newest CA signs them. The old"
        + " ones stay valid until they expire, their CA is dropped, or their user or node is"
        + " removed from the cluster."
    ]
  ) { context, report in
    let names = Array(context.settings.positionals.dropFirst())
    let lifetime = try lifetime(context, lifetimeFlag)
    let directory = try CertificateDirectory(report.path)
    let isRotating = try directory.list().count { $0.subject == nil } > 1
    report.renewed(try directory.renew(names, validFor: lifetime), isRotating: isRotating)
  }

  private static let rotateAuthority = command(
    "rotate-ca", "start a CA rotation: add a new CA to ca.crt",
    examples: [("kvctl certs rotate-ca certs", "trust both CAs, and sign with the new one")],
    flags: [authorityLifetimeFlag],
    notes: [
      rotationNote,
      "This command overwrites ca.key, and it works even if that key is lost. Exits with 4 if the"
        + " certificates have not been renewed since the previous rotate-ca.",
    ]
  ) { context, report in
    let lifetime = try lifetime(context, authorityLifetimeFlag)
    report.rotated(try CertificateDirectory(report.path).rotateAuthority(validFor: lifetime))
  }

  private static let dropOldAuthority = command(
    "drop-old-ca", "finish a CA rotation: keep only the new CA",
    examples: [("kvctl certs drop-old-ca certs", "remove all other CAs from ca.crt")],
    notes: [rotationNote, "Exits with 4 if a certificate in DIR has not been renewed."]
  ) { _, report in
    report.dropped(try CertificateDirectory(report.path).dropOldAuthorities())
  }

  private static func command(
    _ name: String, _ summary: String, examples: [(line: String, meaning: String)],
    positionals: [Positional] = [directory], flags: [Flag] = [], notes: [String] = [],
    run: @escaping @Sendable (Context, CertificateReport) throws -> Void
  ) -> Subcommand {
    Kvctl.command(
      "certs \(name)", summary, examples: examples, positionals: positionals, flags: flags,
      notes: notes
    ) { context in
      guard let path = context.positional(0), !path.isEmpty else {
        throw UsageError("the directory name is empty")
      }
      do {
        try run(context, CertificateReport(path: path, isJSON: context.form == .json))
      } catch let error as CertificateError {
        switch error.kind {
        case .invalid: throw UsageError(error.description)
        case .notFound: throw KVError(.rejected, .notFound, error.description)
        case .conflict: throw KVError(.rejected, .conditionFailed, error.description)
        case .failed: throw error
        }
      }
      return .ok
    }
  }

  private static func days(_ lifetime: Duration) -> String {
    "\(lifetime.components.seconds / 86_400)d"
  }

  private static func lifetime(_ context: Context, _ flag: Flag) throws(UsageError) -> Duration {
    // The flags have defaults.
    try context.settings.duration(flag.name, atLeast: .seconds(1)) ?? .zero
  }

  private static func nodes(
    _ context: Context, needsIDs: Bool
  ) throws -> CertificateDirectory.Nodes {
    if needsIDs, NodeList.isPositional(context.settings, "nodes") {
      throw UsageError("--nodes has no IDs: write each node as ID=HOST, such as 4=kv4")
    }
    var nodes: CertificateDirectory.Nodes = []
    for (id, text) in try NodeList.entries(context.settings, "nodes", form: "ID=HOST") {
      let host = try CertificateHost(parsing: String(Settings.trim(text[...])))
      if let index = nodes.firstIndex(where: { $0.id == id }) {
        nodes[index].hosts.append(host)
      } else {
        nodes.append((id, [host]))
      }
    }
    guard !nodes.isEmpty else {
      throw UsageError("--nodes is missing: list the nodes as ID=HOST, such as 1=kv1,2=kv2,3=kv3")
    }
    return nodes
  }
}
