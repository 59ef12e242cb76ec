internal import KVBase
internal import KVCommandLine

/// Generates `/openapi.json` from the routes.
enum OpenAPIDocument {
  private static let summary =
    "A key or value in JSON that is not UTF-8 is in base64, and has a second field such as"
    + " value_base64. A duration is a number with a unit, such as 500ms or 10m. The token is"
    + " needed only while authentication is on."

  static func json(_ routes: [Route]) -> JSON {
    var paths: [JSON.Member] = []
    for path in routes.map(\.path) where !paths.contains(where: { $0.name == path }) {
      let methods = routes.filter { $0.path == path }
        .map { JSON.Member($0.method.lowercased(), operation($0)) }
      paths.append(.init(path, .object(methods)))
    }
    let bearer = JSON.object(["type": .text("http"), "scheme": .text("bearer")])
    let problem = Route.Reply(
      summary: "The field outcome is 'unknown' if the request may have taken effect.",
      type: Problem.mediaType, schema: .named("Problem"))
    return .object([
      "openapi": .text("3.1.0"),
      "info": .object([
        "title": .text("kvstore"), "version": .text(ToolVersion.current),
        "description": .text(summary),
      ]),
      "security": .array([.object(["token": .array([])])]),
      "paths": .object(paths),
      "components": .object([
        "securitySchemes": .object(["token": bearer]),
        "responses": .object(["Problem": response(problem)]),
        "schemas": .object(Components.schemas.map { JSON.Member($0.key, $0.value.json) }),
      ]),
    ])
  }

  private static func operation(_ route: Route) -> JSON {
    var members: [JSON.Member] = [
      .init("operationId", .text(route.name)), .init("summary", .text(route.summary)),
      .init("parameters", .array(route.parameters.map(parameter))),
    ]
    switch route.body {
    case nil: break
    case .bytes:
      let value = content("application/octet-stream", nil)
      members.append(.init("requestBody", .object(["content": value])))
    case .json(let schema, _, let isOptional):
      let json = content("application/json", schema)
      members.append(
        .init("requestBody", .object(["required": .bool(!isOptional), "content": json])))
    }
    let problem = JSON.object(["$ref": .text("#/components/responses/Problem")])
    let replies = route.replies.map { JSON.Member("\($0.status)", response($0)) }
    members.append(
      .init("responses", .object(replies + [.init("4XX", problem), .init("5XX", problem)])))
    return .object(members)
  }

  private static func parameter(_ parameter: Parameter) -> JSON {
    let place =
      switch parameter.place {
      case .path, .restOfPath: "path"
      case .query: "query"
      case .header: "header"
      }
    return .object([
      "name": .text(parameter.name), "in": .text(place), "description": .text(parameter.summary),
      "required": .bool(parameter.isRequired), "schema": parameter.schema.json,
    ])
  }

  private static func response(_ reply: Route.Reply) -> JSON {
    var members = [JSON.Member("description", .text(reply.summary))]
    let headers = reply.headers.map {
      JSON.Member($0.name, .object(["description": .text($0.summary), "schema": $0.schema.json]))
    }
    if !headers.isEmpty { members.append(.init("headers", .object(headers))) }
    if let type = reply.type { members.append(.init("content", content(type, reply.schema))) }
    return .object(members)
  }

  private static func content(_ type: String, _ schema: Schema?) -> JSON {
    // A generated client ignores content that has no schema.
    let raw = Schema.string.with("format", .text("binary"))
    return .object([JSON.Member(type, .object(["schema": (schema ?? raw).json]))])
  }
}
