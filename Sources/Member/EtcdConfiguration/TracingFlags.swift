import EtcdFlags

/// Flags of OpenTelemetry traces.
extension MemberConfiguration {
    static let tracingFlags: [FlagDefinition] = [
        .toggle("enable-distributed-tracing", false, "Send spans to an OpenTelemetry collector.")
            .formerly("experimental-enable-distributed-tracing"),
        .text("distributed-tracing-address", "localhost:4317", "Address of the OpenTelemetry collector.")
            .formerly("experimental-distributed-tracing-address"),
        .text("distributed-tracing-service-name", "etcd", "Service name in traces; use the same on all members.")
            .formerly("experimental-distributed-tracing-service-name"),
        .text("distributed-tracing-instance-id", "Instance ID in traces; must be unique to each member.")
            .formerly("experimental-distributed-tracing-instance-id"),
        .signed("distributed-tracing-sampling-rate", 0, "Number of requests traced per million.")
            .formerly("experimental-distributed-tracing-sampling-rate"),
    ]
}

/// Spans sent to a collector.
package struct TracingSettings: Equatable, Sendable {
    package var isEnabled: Bool
    /// The collector's host and port.
    package var address: String
    package var serviceName: String
    /// Empty for none.
    package var instanceID: String
    /// How many of a million requests are traced if their clients say nothing about tracing, from 0 to 1,000,000.
    package var samplesPerMillion: Int

    init(_ settings: Settings) {
        isEnabled = settings.isOn("enable-distributed-tracing")
        address = settings.text("distributed-tracing-address")
        serviceName = settings.text("distributed-tracing-service-name")
        instanceID = settings.text("distributed-tracing-instance-id")
        samplesPerMillion = settings.number("distributed-tracing-sampling-rate")
        if isEnabled && samplesPerMillion < 0 {
            settings.note(
                "distributed tracing configurition is not valid: (tracing sampling rate must be positive)")
        }
        if isEnabled && samplesPerMillion > 1_000_000 {
            settings.note(
                "distributed tracing configurition is not valid: (tracing sampling rate must be less than 1000000)")
        }
    }
}
