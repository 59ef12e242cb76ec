enum SortedSetCommands {
  static let specs: [CommandSpec] = []
}
