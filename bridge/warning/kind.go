package warning

// Kind is the type of a warning. It is the value of the label "kind" of the metric natstomp_warnings.
type Kind string

// To add a kind, declare it here, add it to kinds, and describe it in docs/guides/alerts.md.
const (
	// OverlappingStream means that another application's stream captures subjects that natstomp needs. The key is the
	// subject filter that natstomp needs.
	OverlappingStream Kind = "overlapping_stream"
)

// kinds lists all kinds.
var kinds = []Kind{
	OverlappingStream,
}
