package admin_test

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"net/http/httptest"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"go.yaml.in/yaml/v4"

	"github.com/natstomp/natstomp/connector/access"
	"github.com/natstomp/natstomp/connector/adminapi"
	"github.com/natstomp/natstomp/connector/internal/admin"
)

// populatedServer is an admin.Server whose responses have a value in every field.
type populatedServer struct{ stubServer }

func newPopulated[T any]() (v T) {
	populate(reflect.ValueOf(&v).Elem())
	return v
}

func populate(v reflect.Value) {
	switch v.Kind() {
	case reflect.Pointer:
		v.Set(reflect.New(v.Type().Elem()))
		populate(v.Elem())
	case reflect.Struct:
		for i := range v.NumField() {
			if v.Field(i).CanSet() {
				populate(v.Field(i))
			}
		}
	case reflect.Slice:
		v.Set(reflect.MakeSlice(v.Type(), 1, 1))
		populate(v.Index(0))
	case reflect.Map:
		v.Set(reflect.MakeMap(v.Type()))
		v.SetMapIndex(reflect.ValueOf("a"), reflect.Zero(v.Type().Elem()))
	case reflect.String:
		v.SetString("x")
	case reflect.Int:
		v.SetInt(1)
	case reflect.Uint64:
		v.SetUint(1)
	}
}

func (populatedServer) LocalConnections() []adminapi.Connection {
	return newPopulated[[]adminapi.Connection]()
}

func (populatedServer) Connections(context.Context, admin.ConnectionQuery) (adminapi.ConnectionPage, error) {
	return newPopulated[adminapi.ConnectionPage](), nil
}

func (populatedServer) Queues(context.Context) (adminapi.QueueList, error) {
	return newPopulated[adminapi.QueueList](), nil
}

func (populatedServer) Queue(context.Context, string) (adminapi.QueueDetail, error) {
	return newPopulated[adminapi.QueueDetail](), nil
}

func (populatedServer) PeekMessages(context.Context, string, admin.MessageQuery) (adminapi.MessageList, error) {
	return newPopulated[adminapi.MessageList](), nil
}

func (populatedServer) PeekDeadLetters(context.Context, string, admin.MessageQuery) (adminapi.MessageList, error) {
	return newPopulated[adminapi.MessageList](), nil
}

func (populatedServer) SearchQueues(context.Context, admin.MessageQuery) (adminapi.MessageList, error) {
	return newPopulated[adminapi.MessageList](), nil
}

func (populatedServer) WatchQueue(_ context.Context, _ string, _ admin.MessageFilter, emit func([]adminapi.QueueEvent) error) error {
	return cmp.Or(emit(newPopulated[[]adminapi.QueueEvent]()), context.Canceled)
}

func (populatedServer) Overview(time.Time) adminapi.Overview {
	return newPopulated[adminapi.Overview]()
}
func (populatedServer) Settings() []adminapi.Setting { return newPopulated[[]adminapi.Setting]() }
func (populatedServer) Topics(context.Context, admin.TopicQuery) (adminapi.TopicPage, error) {
	return newPopulated[adminapi.TopicPage](), nil
}

func (populatedServer) TailTopic(context.Context, admin.TailQuery, func(adminapi.Message)) (admin.TailSubscription, error) {
	return closedTailSubscription{}, nil
}
func (populatedServer) PurgeQueue(context.Context, string) (uint64, error)  { return 1, nil }
func (populatedServer) DeleteQueue(context.Context, string) (uint64, error) { return 1, nil }
func (populatedServer) Redrive(context.Context, string, adminapi.RedriveRequest) (adminapi.RedriveResult, error) {
	return newPopulated[adminapi.RedriveResult](), nil
}

func (populatedServer) Publish(context.Context, string, map[string]string, []byte) error { return nil }

func (populatedServer) MaxBodyBytes() int64 { return 1 << 20 }

func (populatedServer) CreateQueue(context.Context, string, adminapi.QueueSettingValues) (adminapi.QueueChange, error) {
	return newPopulated[adminapi.QueueChange](), nil
}

func (populatedServer) SetQueuePaused(context.Context, string, bool) (adminapi.QueuePause, error) {
	return newPopulated[adminapi.QueuePause](), nil
}

func (populatedServer) ChangeQueue(context.Context, string, adminapi.QueueSettingValues, bool) (adminapi.QueueChange, error) {
	return newPopulated[adminapi.QueueChange](), nil
}

func (populatedServer) MoveMessages(context.Context, string, adminapi.MoveRequest) (adminapi.MoveResult, error) {
	return newPopulated[adminapi.MoveResult](), nil
}

func (populatedServer) DeleteMessages(context.Context, string, []string) (adminapi.DeleteMessagesResult, error) {
	return newPopulated[adminapi.DeleteMessagesResult](), nil
}

func (populatedServer) DurableSubscriptions(context.Context, admin.DurableQuery) (adminapi.DurablePage, error) {
	return newPopulated[adminapi.DurablePage](), nil
}

func (populatedServer) DurableSubscription(context.Context, string) (adminapi.DurableDetail, error) {
	return newPopulated[adminapi.DurableDetail](), nil
}

func (populatedServer) PeekDurable(context.Context, string, admin.MessageQuery) (adminapi.MessageList, error) {
	return newPopulated[adminapi.MessageList](), nil
}

func (populatedServer) PurgeDurable(context.Context, string, uint64) (adminapi.DurablePurgeResult, error) {
	return adminapi.DurablePurgeResult{}, nil
}
func (populatedServer) DeleteDurable(context.Context, string) (uint64, error) { return 1, nil }

func (populatedServer) WaitingTransactions() ([]adminapi.WaitingTransaction, error) {
	return newPopulated[[]adminapi.WaitingTransaction](), nil
}
func (populatedServer) DropTransaction(context.Context, string) (int, error) { return 1, nil }

func (populatedServer) CompatibilityWarnings(context.Context) (adminapi.CompatibilityWarningList, error) {
	return newPopulated[adminapi.CompatibilityWarningList](), nil
}

func (populatedServer) Refusals(context.Context) (adminapi.RefusalList, error) {
	return newPopulated[adminapi.RefusalList](), nil
}

func (populatedServer) Nodes(context.Context) (adminapi.NodeList, error) {
	return newPopulated[adminapi.NodeList](), nil
}

func (populatedServer) RemoveNode(context.Context, string, bool) (adminapi.Step, error) {
	return adminapi.Step{IsDone: true}, nil
}

func (populatedServer) Rebalance(context.Context) (adminapi.Step, error) {
	return adminapi.Step{Progress: "moving replicas: 2 left"}, nil
}

func (populatedServer) Policy() adminapi.PolicyStatus { return newPopulated[adminapi.PolicyStatus]() }
func (populatedServer) CheckStarted() error           { return nil }
func (populatedServer) Explain(admin.PolicyQuery) (any, error) {
	return newPopulated[access.Explanation](), nil
}
func (populatedServer) LogLevel() (string, error)                 { return "info", nil }
func (populatedServer) SetLogLevel(context.Context, string) error { return nil }
func (populatedServer) Drain(context.Context) (int, error)        { return 1, nil }

// closedTailSubscription is an admin.TailSubscription that has already ended.
type closedTailSubscription struct{}

func (closedTailSubscription) Done() <-chan struct{} {
	done := make(chan struct{})
	close(done)
	return done
}
func (closedTailSubscription) Err() error   { return nil }
func (closedTailSubscription) Close() error { return nil }

// specObject is a mapping in the OpenAPI document.
type specObject = map[string]any

// lookupSpecObject returns the object at path below root. It resolves $ref references against spec, the whole OpenAPI
// document.
func lookupSpecObject(t *testing.T, spec specObject, root any, path ...string) specObject {
	t.Helper()
	o, _ := root.(specObject)
	for _, name := range path {
		o, _ = o[name].(specObject)
		if ref, ok := o["$ref"].(string); ok {
			o = lookupSpecObject(t, spec, spec, strings.Split(strings.TrimPrefix(ref, "#/"), "/")...)
		}
	}
	return o
}

// TestOpenAPI checks that openapi.yaml documents exactly the routes that are served, and that each response has exactly
// the fields of its schema.
func TestOpenAPI(t *testing.T) {
	var spec specObject
	if err := yaml.Unmarshal(admin.OpenAPISpec, &spec); err != nil {
		t.Fatal(err)
	}
	okHandler := http.HandlerFunc(func(http.ResponseWriter, *http.Request) {})
	handler := admin.Handler(populatedServer{}, okHandler, okHandler)
	documentedRoutes := []string{"GET /{$}"} // The index page at / is served, but openapi.yaml need not document it.
	for path, item := range spec["paths"].(specObject) {
		for method, operation := range item.(specObject) {
			if method == "parameters" {
				continue
			}
			documentedRoutes = append(documentedRoutes, strings.ToUpper(method)+" "+path)
			w := httptest.NewRecorder()
			url := strings.NewReplacer("{name}", "orders.eu", "{id}", "c1", "/stomp/{name}", "/stomp/app.js").Replace(path)
			example, err := json.Marshal(lookupSpecObject(t, spec, operation, "requestBody", "content", "application/json")["example"])
			if err != nil {
				t.Fatal(err)
			}
			handler.ServeHTTP(w, httptest.NewRequest(strings.ToUpper(method), url, bytes.NewReader(example)))
			if w.Code != http.StatusOK {
				t.Errorf("%s %s: got %d %s", method, path, w.Code, w.Body)
				continue
			}
			schema := lookupSpecObject(t, spec, operation, "responses", "200", "content", "application/json", "schema")
			if schema == nil {
				schema = lookupSpecObject(t, spec, operation, "responses", "200", "content", "application/x-ndjson", "schema")
			}
			if schema == nil {
				continue // The response is not JSON.
			}
			var got any
			if err := json.NewDecoder(w.Body).Decode(&got); err != nil {
				t.Errorf("%s %s: %v", method, path, err)
			}
			checkSchema(t, spec, method+" "+path, schema, got)
		}
	}
	slices.Sort(documentedRoutes)
	if servedRoutes := admin.RoutePatterns(populatedServer{}); !slices.Equal(documentedRoutes, servedRoutes) {
		t.Errorf("documented are\n%s\nserved are\n%s", strings.Join(documentedRoutes, "\n"), strings.Join(servedRoutes, "\n"))
	}
}

// schemaProperties returns the properties of a schema, including those inherited through allOf.
func schemaProperties(t *testing.T, spec, schema specObject) specObject {
	t.Helper()
	all := maps.Clone(lookupSpecObject(t, spec, schema, "properties"))
	baseSchemas, _ := schema["allOf"].([]any)
	for _, base := range baseSchemas {
		maps.Copy(all, schemaProperties(t, spec, lookupSpecObject(t, spec, specObject{"it": base}, "it")))
	}
	return all
}

// checkSchema checks that a decoded JSON value matches its schema.
func checkSchema(t *testing.T, spec specObject, location string, schema specObject, got any) {
	t.Helper()
	schemaType := fmt.Sprint(schema["type"])
	switch v := got.(type) {
	case specObject:
		if schema["additionalProperties"] != nil {
			return
		}
		want := schemaProperties(t, spec, schema)
		if a, b := slices.Sorted(maps.Keys(v)), slices.Sorted(maps.Keys(want)); !strings.Contains(schemaType, "object") || !slices.Equal(a, b) {
			t.Errorf("%s: got %v, the file has %v", location, a, b)
			return
		}
		for name, value := range v {
			checkSchema(t, spec, location+" "+name, lookupSpecObject(t, spec, want, name), value)
		}
	case []any:
		if schemaType != "array" || len(v) != 1 {
			t.Errorf("%s: got %v, the file has type %s", location, v, schemaType)
			return
		}
		checkSchema(t, spec, location, lookupSpecObject(t, spec, schema, "items"), v[0])
	case string:
		if !strings.Contains(schemaType, "string") {
			t.Errorf("%s: got %q, the file has type %s", location, v, schemaType)
		}
	case bool:
		if schemaType != "boolean" {
			t.Errorf("%s: got %v, the file has type %s", location, v, schemaType)
		}
	case float64:
		if !strings.Contains(schemaType, "integer") && !strings.Contains(schemaType, "number") {
			t.Errorf("%s: got %v, the file has type %s", location, v, schemaType)
		}
	default:
		t.Errorf("%s: got %v, the file has type %s", location, v, schemaType)
	}
}

// TestParameters checks that query parameters are validated against the ranges and values documented in openapi.yaml.
func TestParameters(t *testing.T) {
	handler := admin.Handler(populatedServer{}, http.NotFoundHandler(), http.NotFoundHandler())
	for path, want := range map[string]int{
		"/api/v1/connections?limit=10000": 200, "/api/v1/connections?limit=10001": 400, "/api/v1/connections?limit=-1": 400, "/api/v1/connections?offset=x": 400,
		"/api/v1/connections?sort=bytes_out": 200, "/api/v1/connections?sort=id": 400,
		"/api/v1/topics?limit=10000&sort=dropped": 200, "/api/v1/topics?limit=10001": 400, "/api/v1/topics?sort=id": 400,
		"/api/v1/subscriptions?limit=10000&sort=oldest&kind=durable&state=detached": 200, "/api/v1/subscriptions?limit=10001": 400,
		"/api/v1/subscriptions?sort=id": 400, "/api/v1/subscriptions?kind=queue": 400, "/api/v1/subscriptions?state=idle": 400,
		"/api/v1/overview?since=2026-01-02T15:04:05.123Z": 200, "/api/v1/overview?since=now": 400,
		"/api/v1/queues/a/messages?limit=1000": 200, "/api/v1/queues/a/messages?limit=1001": 400,
	} {
		w := httptest.NewRecorder()
		handler.ServeHTTP(w, httptest.NewRequest(http.MethodGet, path, nil))
		if w.Code != want {
			t.Errorf("%s: got %d %s, want %d", path, w.Code, w.Body, want)
		}
	}
}
