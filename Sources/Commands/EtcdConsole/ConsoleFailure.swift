import EtcdGoText

/// Why a request of the page failed, in words for its user.
package struct ConsoleFailure: Error, Equatable {
    package enum Kind: String, Sendable {
        /// The request is not one that the page makes.
        case request
        case token
        /// The user may not do it, or the console is read-only.
        case denied
        /// The cluster refused or did not respond.
        case cluster
    }

    let kind: Kind
    let message: String
    let hint: String?

    package init(_ kind: Kind, _ message: String, hint: String? = nil) {
        (self.kind, self.message, self.hint) = (kind, message, hint)
    }

    var json: [UInt8] {
        var json = JSONBuilder()
        json.beginObject()
        for case (let name, let text?) in [("kind", kind.rawValue), ("message", message), ("hint", hint)] {
            json.name(name)
            json.string(text)
        }
        json.endObject()
        json.endLine()
        return json.bytes
    }
}
