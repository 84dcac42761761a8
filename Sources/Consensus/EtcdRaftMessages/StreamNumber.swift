extension Message {
    /// Of a received proposal while its sender has several streams: higher for a later one. Otherwise 0. It is kept in a field that
    /// proposals do not use, and is never sent.
    package var streamNumber: UInt64 {
        get { index }
        set { index = newValue }
    }
}
