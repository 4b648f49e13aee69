package metrics

import (
	"errors"
	"net/http"
	"runtime"
	"slices"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"github.com/prometheus/client_golang/prometheus/promhttp"
)

const namespace = "natstomp"

// Config configures Metrics. All fields except Registerer are required.
type Config struct {
	// Version is the version of natstomp.
	Version string
	// Sample returns the current state of the server. Every scrape calls it, possibly concurrently.
	Sample func() Sample
	// ErrorReasons lists the values that CountError accepts.
	ErrorReasons []string
	// AuthFailureCodes lists the values that CountAuthFailure accepts.
	AuthFailureCodes []string
	// Patterns lists the kinds of destination, such as "queue", for which the Timer method returns a Timer.
	Patterns []string
	// Registerer, if not nil, is an additional registry to which Register adds the metrics.
	Registerer prometheus.Registerer
}

// Metrics holds the metrics of one server. It is safe for concurrent use.
type Metrics struct {
	cfg                  Config
	registry             *prometheus.Registry
	authFailureCounters  *prometheus.CounterVec
	storeTimersByPattern map[string]*Timer
	errorFrameCounters   *prometheus.CounterVec
	publishDurations     *prometheus.HistogramVec
	connDurations        prometheus.Histogram
}

// New returns the metrics of a server. Until Register is called, they are visible only through Handler. Series with
// known labels are created at once with the value 0, so that Prometheus does not miss their first increase.
func New(cfg Config) *Metrics {
	m := &Metrics{
		cfg:                  cfg,
		registry:             prometheus.NewRegistry(),
		storeTimersByPattern: make(map[string]*Timer, len(cfg.Patterns)),
		errorFrameCounters: prometheus.NewCounterVec(prometheus.CounterOpts{
			Namespace: namespace, Name: "errors_total",
			Help: "Total ERROR frames sent, by reason. Each ERROR frame closes its connection.",
		}, []string{"reason"}),
		authFailureCounters: prometheus.NewCounterVec(prometheus.CounterOpts{
			Namespace: namespace, Name: "auth_failures_total",
			Help: "Total failed logins and JWT refreshes, by reason.",
		}, []string{"reason"}),
		publishDurations: prometheus.NewHistogramVec(prometheus.HistogramOpts{
			Namespace: namespace, Name: "publish_duration_seconds",
			Help:                            "Time from a SEND until the message is confirmed as stored, by destination type and result.",
			Buckets:                         prometheus.ExponentialBuckets(0.0001, 2.5, 14), // The buckets range from 0.1 ms to 15 s.
			NativeHistogramBucketFactor:     1.1,
			NativeHistogramMaxBucketNumber:  100,
			NativeHistogramMinResetDuration: time.Hour,
		}, []string{"pattern", "result"}),
		connDurations: prometheus.NewHistogram(prometheus.HistogramOpts{
			Namespace: namespace, Name: "connection_duration_seconds",
			Help:    "Duration of closed client connections.",
			Buckets: prometheus.ExponentialBuckets(0.1, 6, 9), // The buckets range from 0.1 s to 2 days.
		}),
	}
	for _, reason := range cfg.ErrorReasons {
		m.errorFrameCounters.WithLabelValues(reason)
	}
	for _, code := range cfg.AuthFailureCodes {
		m.authFailureCounters.WithLabelValues(code)
	}
	for _, pattern := range cfg.Patterns {
		m.storeTimersByPattern[pattern] = &Timer{
			successDurations: m.publishDurations.WithLabelValues(pattern, "stored"),
			failureDurations: m.publishDurations.WithLabelValues(pattern, "failed"),
		}
	}
	m.registry.MustRegister(m.serverCollectors()...)
	m.registry.MustRegister(collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
	return m
}

func (m *Metrics) serverCollectors() []prometheus.Collector {
	return []prometheus.Collector{&sampleCollector{m.cfg, runtime.Version()}, m.errorFrameCounters, m.authFailureCounters, m.publishDurations, m.connDurations}
}

// Register adds the metrics to the host application's Registerer, if there is one. On error none of them stays
// registered.
func (m *Metrics) Register() error {
	if m.cfg.Registerer == nil {
		return nil
	}
	for i, c := range m.serverCollectors() {
		if err := m.cfg.Registerer.Register(c); err != nil {
			for _, registered := range m.serverCollectors()[:i] {
				m.cfg.Registerer.Unregister(registered)
			}
			return errors.Join(errors.New("failed to register metrics"), err)
		}
	}
	return nil
}

// Unregister undoes Register.
func (m *Metrics) Unregister() {
	if m.cfg.Registerer == nil {
		return
	}
	for _, c := range m.serverCollectors() {
		m.cfg.Registerer.Unregister(c)
	}
}

// Handler returns the handler for scrapes. It serves the metrics of the server, the Go runtime and the process.
func (m *Metrics) Handler() http.Handler {
	return promhttp.HandlerFor(m.registry, promhttp.HandlerOpts{MaxRequestsInFlight: 4, Timeout: 10 * time.Second})
}

// CountAuthFailure counts a refused login. It ignores a code that is not in Config.AuthFailureCodes.
func (m *Metrics) CountAuthFailure(code string) {
	if slices.Contains(m.cfg.AuthFailureCodes, code) {
		m.authFailureCounters.WithLabelValues(code).Inc()
	}
}

// CountError counts an ERROR frame. It ignores a reason that is not in Config.ErrorReasons.
func (m *Metrics) CountError(reason string) {
	if slices.Contains(m.cfg.ErrorReasons, reason) {
		m.errorFrameCounters.WithLabelValues(reason).Inc()
	}
}

// ObserveConnDuration records the duration of a connection that has closed.
func (m *Metrics) ObserveConnDuration(duration time.Duration) {
	m.connDurations.Observe(duration.Seconds())
}

// Timer returns the Timer for SENDs to one kind of destination, such as "queue". It returns nil if pattern is not in
// Config.Patterns. The caller may cache the result.
func (m *Metrics) Timer(pattern string) *Timer { return m.storeTimersByPattern[pattern] }

// Timer records how long it takes to store messages for one kind of destination. It holds one histogram for successes
// and one for failures, so that recording a message needs no label lookup.
type Timer struct{ successDurations, failureDurations prometheus.Observer }

// ObservePublish records a publish that began at start and has just finished with err.
func (t *Timer) ObservePublish(start time.Time, err error) {
	seconds := time.Since(start).Seconds()
	if err != nil {
		t.failureDurations.Observe(seconds)
		return
	}
	t.successDurations.Observe(seconds)
}
