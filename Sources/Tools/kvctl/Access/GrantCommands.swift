internal import KVBase
internal import KVCommand
internal import KVCommandLine
internal import KVWire

/// The `kvctl` commands `grant` and `revoke`.
enum GrantCommands {
  static let all: [Subcommand] = [grant, revoke]

  static let hexFlag = Flag("hex", "take and print key prefixes in hexadecimal")

  private static let permissions: [(name: String, value: [Grant.Permission])] = [
    ("read", [.read]), ("write", [.write]), ("readwrite", [.read, .write]),
  ]
  private static let positionals = [
    Positional("NAME", "a user or role"),
    Positional("PERMISSION", "read, write or readwrite").offering(permissions.map(\.name)),
    Positional("KEYSPACE", "a keyspace, or '*' for all present and future keyspaces"),
  ]
  private static let flags = [
    Flag(
      "prefix", value: "PREFIX", isSetting: false,
      "only the keys that start with PREFIX (default: all keys)"), hexFlag,
  ]

  static let grant = Kvctl.command(
    "grant", "permit a user or role to read or write keys",
    examples: [
      ("kvctl grant shop readwrite carts", "permit access to a whole keyspace"),
      ("kvctl grant shop read default --prefix prices/", "permit reading some keys"),
      ("kvctl grant auditors read '*'", "permit reading every keyspace"),
    ], positionals: positionals, flags: flags,
    notes: [
      "The permission write does not include read. Conditions, counters, appends and sagas need"
        + " both. Dropping a keyspace removes its grants."
    ]
  ) { context in
    let access = AccessAdministration(context)
    let (name, grants) = try await arguments(access)
    let confirmation = try await access.change(.grant(name, grants))
    if grants.map(\.permission) == [.write] {
      Console.err(
        "note: write does not include read, which conditions, counters, appends and sagas also need"
      )
    }
    if confirmation.report?.table.isEnabled == false {
      Console.err("note: the grant has no effect until you run 'kvctl auth enable'")
    }
    return access.done(confirmation)
  }

  static let revoke = Kvctl.command(
    "revoke", "remove a grant from a user or role",
    examples: [
      ("kvctl revoke shop write carts", "keep only the permission to read"),
      ("kvctl revoke shop read default --prefix prices/", "remove a grant on a prefix"),
    ], positionals: positionals, flags: flags,
    notes: [
      "The keyspace and the prefix must equal those of the grant. Otherwise the command exits with"
        + " 3. Other grants, including those of the user's roles, can still cover the same keys.",
      AccessAdministration.revocationNote,
    ]
  ) { context in
    let access = AccessAdministration(context)
    let (name, grants) = try await arguments(access)
    return try await access.run(.revoke(name, grants))
  }

  private static func arguments(_ access: AccessAdministration) async throws -> (String, [Grant]) {
    let context = access.context
    let name = try access.name()
    let word = context.positional(1) ?? ""
    guard let chosen = permissions.first(where: { $0.name == word.lowercased() })?.value else {
      throw UsageError("invalid permission '\(word)': expected read, write or readwrite")
    }
    let prefix = try prefix(context)
    let keyspace = context.positional(2) ?? ""
    if keyspace != "*", let problem = KeyspaceDescriptor.problem(withName: keyspace) {
      throw UsageError("invalid keyspace '\(keyspace)': \(problem)")
    }
    if name == Role.admin {
      Console.err(
        "note: a user with the role 'admin' already has every permission, regardless of grants")
    }
    let id = keyspace == "*" ? nil : try await access.keyspace(named: keyspace)
    return (name, chosen.map { Grant($0, id, prefix: prefix) })
  }

  private static func prefix(_ context: Context) throws(UsageError) -> Bytes {
    guard let text = context.settings.text("prefix") else { return Bytes() }
    let prefix = try context.bytes(text, "the prefix")
    // An unset shell variable must not grant the whole keyspace.
    guard !prefix.isEmpty else { throw UsageError("--prefix is empty: omit it to cover all keys") }
    guard prefix.count <= Limits.keyBytes else {
      throw UsageError(
        "prefix too long: it has \(prefix.count) bytes; the limit is \(Limits.keyBytes)")
    }
    return prefix
  }
}
