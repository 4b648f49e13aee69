package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/url"
	"os"
	"strings"
	"time"

	"go.opentelemetry.io/otel"
	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/exporters/otlp/otlptrace/otlptracehttp"
	"go.opentelemetry.io/otel/sdk/resource"
	sdktrace "go.opentelemetry.io/otel/sdk/trace"

	"github.com/natstomp/natstomp/connector"
)

// traceFlushTimeout limits how long a shutdown waits for the remaining spans to be exported.
const traceFlushTimeout = 2 * time.Second

// otelVariable returns the name and the value of the first of the variables that is set and not empty.
func otelVariable(names ...string) (name, value string) {
	for _, name := range names {
		if value := strings.TrimSpace(os.Getenv(name)); value != "" {
			return name, value
		}
	}
	return "", ""
}

// traceExporterOptions combines tracing.endpoint with the OpenTelemetry variables that the SDK does not read, or whose
// unsupported values it would ignore. It returns no options if tracing is off.
func traceExporterOptions(setting string) ([]otlptracehttp.Option, error) {
	source, address := otelVariable("OTEL_EXPORTER_OTLP_TRACES_ENDPOINT", "OTEL_EXPORTER_OTLP_ENDPOINT")
	if setting != "" {
		source = "tracing.endpoint"
		address = setting
	}
	_, disabled := otelVariable("OTEL_SDK_DISABLED")
	_, exporter := otelVariable("OTEL_TRACES_EXPORTER")
	if address == "" || strings.EqualFold(disabled, "true") || strings.EqualFold(exporter, "none") {
		return nil, nil
	}
	if !strings.EqualFold(cmp.Or(exporter, "otlp"), "otlp") {
		return nil, fmt.Errorf("OTEL_TRACES_EXPORTER: %q is not supported; set it to otlp or none", exporter)
	}
	encoding := otlptracehttp.EncodingProtobuf
	name, protocol := otelVariable("OTEL_EXPORTER_OTLP_TRACES_PROTOCOL", "OTEL_EXPORTER_OTLP_PROTOCOL")
	switch strings.ToLower(protocol) {
	case "", "http/protobuf":
	case "http/json":
		encoding = otlptracehttp.EncodingJSON
	default:
		return nil, fmt.Errorf("%s: %q is not supported; set OTEL_EXPORTER_OTLP_TRACES_PROTOCOL to http/protobuf, "+
			"and use the collector's HTTP port, usually 4318", name, protocol)
	}
	u, err := url.Parse(address) // The error is not wrapped, because the URL may contain a password.
	if err != nil || u.Host == "" || u.Scheme != "http" && u.Scheme != "https" || u.User != nil || u.RawQuery != "" {
		return nil, fmt.Errorf("%s: must be an http or https URL without credentials or a query", source)
	}
	if source != "OTEL_EXPORTER_OTLP_TRACES_ENDPOINT" && !strings.HasSuffix(u.Path, "/v1/traces") {
		u = u.JoinPath("v1/traces")
	}
	return []otlptracehttp.Option{otlptracehttp.WithEndpointURL(u.String()), otlptracehttp.WithEncoding(encoding)}, nil
}

// startTracing sets t.Provider to an OTLP exporter if t or the environment has an endpoint. A temporary broker ignores
// an endpoint in the environment. The caller must call stop after the server has stopped.
func startTracing(t *connector.Tracing, isTemporary bool, version string, log *slog.Logger) (stop func(), err error) {
	if isTemporary && t.Endpoint == "" {
		return func() {}, nil
	}
	options, err := traceExporterOptions(t.Endpoint)
	if err != nil && t.Endpoint == "" { // A cluster may set the variables for all of its pods.
		log.Error("tracing is off because of an OpenTelemetry variable", "err", err)
		return func() {}, nil
	}
	if options == nil {
		return func() {}, err
	}
	logTracingError := func(err error) { log.Warn("tracing failed", "err", err) }
	otel.SetErrorHandler(otel.ErrorHandlerFunc(logTracingError))
	ctx := context.Background()
	serviceResource, err := resource.New(ctx, resource.WithHost(), resource.WithTelemetrySDK(),
		resource.WithAttributes(attribute.String("service.name", "natstomp"), attribute.String("service.version", version)), resource.WithFromEnv())
	if errors.Is(err, resource.ErrPartialResource) {
		log.Warn("ignoring the items of OTEL_RESOURCE_ATTRIBUTES that are not key=value")
	} else if err != nil {
		return nil, fmt.Errorf("creating the OpenTelemetry resource: %w", err)
	}
	exporter, err := otlptracehttp.New(ctx, options...)
	if err != nil {
		return nil, fmt.Errorf("creating the OpenTelemetry exporter: %w", err)
	}
	provider := sdktrace.NewTracerProvider(sdktrace.WithBatcher(exporter), sdktrace.WithResource(serviceResource))
	t.Provider = provider
	return func() {
		ctx, cancel := context.WithTimeout(ctx, traceFlushTimeout)
		defer cancel()
		if err := provider.Shutdown(ctx); err != nil {
			logTracingError(err)
		}
	}, nil
}
