import EtcdFlags
import EtcdGoText
import EtcdMembership

extension Settings {
    /// The URLs of a flag, each once, in the order given.
    package func urls(_ name: String) -> [ServiceURL] {
        var reason = ""
        return read(name) { (text: String) -> [ServiceURL]? in
            var urls: [ServiceURL] = []
            for part in text.split(separator: ",", omittingEmptySubsequences: false) where !text.isEmpty {
                do throws(ServiceURL.Invalid) {
                    let url = try ServiceURL(parsing: String(part.trimmed))
                    if !urls.contains(url) { urls.append(url) }
                } catch {
                    reason = error.description
                    return nil
                }
            }
            return urls
        } reason: {
            reason
        }
    }
}
