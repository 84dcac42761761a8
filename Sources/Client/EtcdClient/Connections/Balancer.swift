/// Picks the link for each call, round-robin among the healthiest.
struct Balancer {
    /// All links, in the order of their endpoints.
    var links: [Link] = [] {
        didSet { position = 0 }
    }
    private var position = 0

    /// Whether any link is healthy and usable.
    var hasGoodLink: Bool { links.contains { $0.standing == .good && $0.isUsable } }

    /// A link that serves and is not among those `visited`, if any were.
    func next(after visited: Set<Endpoint>, avoiding avoided: Link?) -> Link? {
        guard !visited.isEmpty else { return nil }
        return links.filter { $0.isUsable && $0.standing <= .slow && $0 !== avoided && !visited.contains($0.endpoint) }
            .min { $0.standing < $1.standing }
    }

    /// The next link; nil if the call should wait. `avoided` is picked only if no other is as good.
    mutating func next(avoiding avoided: Link? = nil) -> Link? {
        var best: Int?
        for step in links.indices {
            let place = (position + step) % links.count
            let link = links[place]
            guard link.isUsable else { continue }
            let isBetter = best.map {
                link.standing < links[$0].standing || (link.standing == links[$0].standing && links[$0] === avoided)
            }
            if isBetter ?? true { best = place }
            if link.standing == .good, link !== avoided { break }
        }
        guard let best, links[best].standing < .doubted || !links.contains(where: \.isPromising) else { return nil }
        position = best + 1
        return links[best]
    }
}
