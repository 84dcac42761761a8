import EtcdConfiguration
import Glibc
import Logging

/// Log lines as etcd's zap writes them, handed to a ``LogWriter``.
package struct LogLines: LogHandler {
    package var metadata: Logger.Metadata = [:]
    private let writer: LogWriter
    private let encoding: LogEncoding
    private let sampling: LogSampling?

    /// Writes the lines of at least the level in ``LogLevel``, in this format, to this writer; all of them, or a
    /// sample.
    package init(writer: LogWriter, format: LoggingSettings.Format, sampling: LogSampling? = nil) {
        self.writer = writer
        self.sampling = sampling
        encoding = LogEncoding(format: format)
    }

    /// The one level of the process.
    package var logLevel: Logger.Level {
        get { LogLevel.current }
        set { LogLevel.set(newValue) }
    }

    package subscript(metadataKey key: String) -> Logger.Metadata.Value? {
        get { metadata[key] }
        set { metadata[key] = newValue }
    }

    package func log(event: LogEvent) {
        let message = event.message.description
        if let sampling, !sampling.takes(event.level, message) { return }
        let file = event.file.split(separator: "/").suffix(2).joined(separator: "/")
        let fields = metadata.isEmpty ? event.metadata ?? [:] : metadata.merging(event.metadata ?? [:]) { $1 }
        let line = encoding.line(
            level: event.level, time: LogTime.now(), caller: "\(file):\(event.line)",
            message: message, fields: fields)
        writer.write(line, level: event.level)
        // After a critical line, the process is about to end.
        if event.level == .critical { writer.flush() }
    }
}

extension Logger {
    /// A log whose lines come in etcd's form.
    package static func member(
        writer: LogWriter, format: LoggingSettings.Format, sampling: LogSampling? = nil
    ) -> Logger {
        Logger(label: "etcd") { _ in LogLines(writer: writer, format: format, sampling: sampling) }
    }
}
