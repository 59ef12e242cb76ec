/// An index of the declarations in the repository's Swift files, and of the uses of their names.
struct CodeIndex: Sendable {
  struct File: Sendable {
    var source: SourceFile
    var tokens: [Token]
    var declarations: [Declaration]

    func text(of token: Int) -> String {
      let start = Int(tokens[token].start)
      let bytes = source.bytes[start..<start + Int(tokens[token].length)]
      return String(decoding: bytes, as: UTF8.self)
    }

    func line(of token: Int) -> Int { source.line(at: Int(tokens[token].start)) }
  }

  struct Place: Sendable {
    var file: Int
    var token: Int
  }

  let files: [File]
  /// All occurrences of each name that the sources declare, including its declarations.
  let places: [Name: [Place]]
  /// For each file, the indexes of the tokens that are declared names.
  let declared: [Set<Int>]
  /// For each type, the words in its header and in the headers of its extensions. They include its
  /// conformances and its raw type.
  let headers: [Name: Set<Name>]

  init(_ sources: [SourceFile]) {
    var headers: [Name: Set<Name>] = [:]
    files = sources.filter(\.isSwift).map { source in
      let tokens = Name.tokens(of: source.code)
      let parser = DeclarationParser(source, tokens)
      for (type, words) in parser.extended { headers[type, default: []].formUnion(words) }
      for type in parser.found where type.kind == .type {
        headers[type.name, default: []].formUnion(type.header)
      }
      return File(source: source, tokens: tokens, declarations: parser.found)
    }
    self.headers = headers
    var places: [Name: [Place]] = [:]
    for file in files where file.source.isSource {
      for declaration in file.declarations { places[declaration.name] = [] }
    }
    for (number, file) in files.enumerated() {
      for (at, token) in file.tokens.enumerated() where token.name.isWord {
        if let known = places.index(forKey: token.name) {
          places.values[known].append(Place(file: number, token: at))
        }
      }
    }
    self.places = places
    declared = files.map { Set($0.declarations.map(\.token)) }
  }
}
