internal import KVCommand
internal import KVCommandLine
internal import KVWire

/// The `kvctl role` commands.
enum RoleCommands {
  static let all: [Subcommand] = [add, list, show, remove, assign, unassign]

  private static let roleArgument = Positional("ROLE", "role name")
    .offering([Role.admin, Role.monitor])
  private static let userArgument = Positional("USER", "user name")

  static let add = Kvctl.command(
    "role add", "add a role",
    examples: [("kvctl role add auditors", "then use 'kvctl grant auditors ...'")],
    positionals: [Positional("ROLE", "role name: letters, digits, '-', '_' and '.'")],
    notes: ["Exits with 4 if a user or role has this name."]
  ) { context in
    let access = AccessAdministration(context)
    return try await access.run(.addRole(try access.name()))
  }

  static let list = Kvctl.command(
    "role list", "list the roles", examples: [("kvctl role list", "show names and users")]
  ) { context in
    Console.out(try await AccessAdministration(context).listing(.everyone).0.roleList)
    return .ok
  }

  static let show = Kvctl.command(
    "role show", "show a role's users and grants",
    examples: [("kvctl role show auditors", "print a table of the grants")],
    positionals: [roleArgument], flags: [GrantCommands.hexFlag]
  ) { context in
    let access = AccessAdministration(context)
    let name = try access.name()
    let (listing, _) = try await access.listing(.everyone)
    guard let role = listing.roles.first(where: { $0.name == name }) else {
      throw AccessAdministration.error(.noSuchRole, about: name)
    }
    Console.out(listing.details(of: role))
    return .ok
  }

  static let remove = Kvctl.command(
    "role remove", "remove a role",
    examples: [("kvctl role remove auditors", "its users lose its grants")],
    positionals: [Positional("ROLE", "role name")], notes: [AccessAdministration.revocationNote]
  ) { context in
    let access = AccessAdministration(context)
    return try await access.run(.removeRole(try access.name()))
  }

  static let assign = Kvctl.command(
    "role assign", "give a role to a user",
    examples: [("kvctl role assign monitor ana", "let ana read the state of the nodes")],
    positionals: [roleArgument, userArgument]
  ) { context in
    let access = AccessAdministration(context)
    return try await access.run(.assignRole(user: access.name(at: 1), role: access.name()))
  }

  static let unassign = Kvctl.command(
    "role unassign", "take a role from a user",
    examples: [("kvctl role unassign monitor ana", "ana keeps her other roles and grants")],
    positionals: [roleArgument, userArgument],
    notes: [
      "Exits with 4 if authentication is on and no user would have the role admin.",
      AccessAdministration.revocationNote,
    ]
  ) { context in
    let access = AccessAdministration(context)
    return try await access.run(.unassignRole(user: access.name(at: 1), role: access.name()))
  }
}
