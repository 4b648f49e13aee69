package main

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"testing"

	sdktrace "go.opentelemetry.io/otel/sdk/trace"

	"github.com/natstomp/natstomp/connector"
	"github.com/natstomp/natstomp/test/fixture/rig"
)

// exportSpan starts tracing and records a span. It returns the requests that a collector received, the log and the
// error. In the setting and in the space-separated variables, URL stands for that collector.
func exportSpan(t *testing.T, setting, variables string, isTemporary bool) (requests, log string, err error) {
	t.Helper()
	var received, records rig.Log
	collector := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		_, _ = fmt.Fprintf(&received, "POST %s %s %s", r.URL.Path, r.Header.Get("Content-Type"), body)
	}))
	defer collector.Close()
	for _, variable := range os.Environ() {
		if name, _, _ := strings.Cut(variable, "="); strings.HasPrefix(name, "OTEL_") {
			t.Setenv(name, "")
		}
	}
	for variable := range strings.FieldsSeq(variables) {
		name, value, _ := strings.Cut(variable, "=")
		t.Setenv(name, strings.Replace(value, "URL", collector.URL, 1))
	}
	tracing := connector.Tracing{Endpoint: strings.Replace(setting, "URL", collector.URL, 1)}
	stop, err := startTracing(&tracing, isTemporary, "1.0", records.Logger())
	if err != nil {
		return "", records.String(), err
	}
	if tracing.Provider != nil {
		ctx, span := tracing.Provider.Tracer("test").Start(t.Context(), "span")
		span.End()
		// Unlike stop, the flush has no timeout that a busy machine could exceed.
		err = tracing.Provider.(*sdktrace.TracerProvider).ForceFlush(ctx)
	}
	stop()
	return received.String(), records.String(), err
}

func TestOpenTelemetryVariables(t *testing.T) {
	const (
		base     = "OTEL_EXPORTER_OTLP_ENDPOINT="
		traces   = " OTEL_EXPORTER_OTLP_TRACES_ENDPOINT="
		protocol = " OTEL_EXPORTER_OTLP_PROTOCOL="
	)
	for _, tt := range []struct {
		setting, variables            string
		isTemporary                   bool
		wantRequest, wantLog, wantErr string
	}{
		{setting: "URL", wantRequest: "POST /v1/traces application/x-protobuf"},
		{setting: "URL/otlp", wantRequest: "POST /otlp/v1/traces "},
		{setting: "URL/otlp/v1/traces", wantRequest: "POST /otlp/v1/traces "},
		{setting: "URL/a", variables: base + "URL/b" + traces + "URL/c", wantRequest: "POST /a/v1/traces "},
		{variables: base + "URL/otlp/" + traces, wantRequest: "POST /otlp/v1/traces "},
		{variables: base + "URL/a" + traces + "URL/b", wantRequest: "POST /b "},
		{variables: traces + "URL", wantRequest: "POST / "},
		{variables: base + "URL" + protocol + "HTTP/JSON", wantRequest: "application/json {"},
		{variables: base + "URL OTEL_SDK_DISABLED=false OTEL_TRACES_EXPORTER=OTLP", wantRequest: "POST"},
		{setting: "URL", variables: protocol + "grpc OTEL_EXPORTER_OTLP_TRACES_PROTOCOL=http/protobuf", wantRequest: "POST"},
		{setting: "URL", variables: "OTEL_RESOURCE_ATTRIBUTES=team=shop,", wantRequest: "shop", wantLog: "OTEL_RESOURCE_ATTRIBUTES"},

		{setting: "URL", variables: "OTEL_SDK_DISABLED=True" + protocol + "grpc"},
		{setting: "URL", variables: "OTEL_TRACES_EXPORTER=none"},
		{variables: "OTEL_TRACES_EXPORTER=zipkin OTEL_RESOURCE_ATTRIBUTES=," + protocol + "grpc"},
		{variables: base + "URL", isTemporary: true},
		{setting: "URL", isTemporary: true, wantRequest: "POST"},

		{setting: "URL", variables: protocol + "grpc", wantErr: `OTEL_EXPORTER_OTLP_PROTOCOL: "grpc" is not supported`},
		{setting: "URL", variables: "OTEL_TRACES_EXPORTER=zipkin", wantErr: "OTEL_TRACES_EXPORTER"},
		{variables: base + "URL" + protocol + "grpc", wantLog: "OTEL_EXPORTER_OTLP_PROTOCOL"},
		{variables: base + "URL?key=canary", wantLog: "OTEL_EXPORTER_OTLP_ENDPOINT: must be"},
		{variables: traces + "%canary", wantLog: "OTEL_EXPORTER_OTLP_TRACES_ENDPOINT: must be"},
	} {
		t.Run(tt.setting+" "+tt.variables, func(t *testing.T) {
			requests, log, err := exportSpan(t, tt.setting, tt.variables, tt.isTemporary)
			expect := func(subject, got, want string) {
				if !strings.Contains(got, want) || want == "" && got != "" || strings.Contains(got, "canary") {
					t.Errorf("got the %s %q, want %q", subject, got, want)
				}
			}
			expect("requests", requests, tt.wantRequest)
			expect("log", log, tt.wantLog)
			if err != nil {
				expect("error", err.Error(), tt.wantErr)
			} else if tt.wantErr != "" {
				t.Errorf("got no error, want %q", tt.wantErr)
			}
		})
	}
}
