package admin_test

import (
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

	"go.yaml.in/yaml/v3"

	"github.com/natstomp/natstomp/authz"
	"github.com/natstomp/natstomp/connector/internal/admin"
)

// populatedServer is an admin.Server whose responses have a value in every field.
type populatedServer struct{ stubServer }

func filled[T any]() (v T) {
	fill(reflect.ValueOf(&v).Elem())
	return v
}

func fill(v reflect.Value) {
	switch v.Kind() {
	case reflect.Pointer:
		v.Set(reflect.New(v.Type().Elem()))
		fill(v.Elem())
	case reflect.Struct:
		for i := range v.NumField() {
			if v.Field(i).CanSet() {
				fill(v.Field(i))
			}
		}
	case reflect.Slice:
		v.Set(reflect.MakeSlice(v.Type(), 1, 1))
		fill(v.Index(0))
	case reflect.Map:
		v.Set(reflect.MakeMap(v.Type()))
		v.SetMapIndex(reflect.ValueOf("a"), reflect.Zero(v.Type().Elem()))
	case reflect.String:
		v.SetString("x")
	}
}

func (populatedServer) Sessions() []admin.Connection { return filled[[]admin.Connection]() }
func (populatedServer) Connections(context.Context, admin.ConnectionQuery) (admin.ConnectionPage, error) {
	return filled[admin.ConnectionPage](), nil
}

func (populatedServer) Queues(context.Context) (admin.QueueList, error) {
	return filled[admin.QueueList](), nil
}

func (populatedServer) Queue(context.Context, string) (admin.QueueDetail, error) {
	return filled[admin.QueueDetail](), nil
}

func (populatedServer) Messages(context.Context, string, int) (admin.MessageList, error) {
	return filled[admin.MessageList](), nil
}
func (populatedServer) Overview(time.Time) admin.Overview { return filled[admin.Overview]() }
func (populatedServer) Settings() []admin.Setting         { return filled[[]admin.Setting]() }
func (populatedServer) Topics(context.Context, admin.TopicQuery) (admin.TopicPage, error) {
	return filled[admin.TopicPage](), nil
}

func (populatedServer) Tail(context.Context, admin.TailQuery, func(admin.Message)) (admin.Tail, error) {
	return closedTail{}, nil
}
func (populatedServer) PurgeQueue(context.Context, string) (uint64, error)  { return 1, nil }
func (populatedServer) DeleteQueue(context.Context, string) (uint64, error) { return 1, nil }
func (populatedServer) Redrive(context.Context, string) (admin.RedriveResult, error) {
	return filled[admin.RedriveResult](), nil
}

func (populatedServer) Refusals(context.Context) (admin.RefusalList, error) {
	return filled[admin.RefusalList](), nil
}
func (populatedServer) Policy() admin.Policy { return filled[admin.Policy]() }
func (populatedServer) Started() error       { return nil }
func (populatedServer) Explain(admin.PolicyQuery) (any, error) {
	return filled[authz.Explanation](), nil
}
func (populatedServer) LogLevel() (string, error)                 { return "info", nil }
func (populatedServer) SetLogLevel(context.Context, string) error { return nil }
func (populatedServer) Drain(context.Context) (int, error)        { return 1, nil }

// closedTail is an admin.Tail that has already ended.
type closedTail struct{}

func (closedTail) Done() <-chan struct{} {
	done := make(chan struct{})
	close(done)
	return done
}
func (closedTail) Err() error   { return nil }
func (closedTail) Close() error { return nil }

// object is a mapping in the OpenAPI document.
type object = map[string]any

// lookup returns the object at path below root, following $ref references into file.
func lookup(t *testing.T, file object, root any, path ...string) object {
	t.Helper()
	o, _ := root.(object)
	for _, name := range path {
		o, _ = o[name].(object)
		if ref, ok := o["$ref"].(string); ok {
			o = lookup(t, file, file, strings.Split(strings.TrimPrefix(ref, "#/"), "/")...)
		}
	}
	return o
}

// TestOpenAPI checks that openapi.yaml documents exactly the routes that are served, and that each response has exactly
// the fields of its schema.
func TestOpenAPI(t *testing.T) {
	var file object
	if err := yaml.Unmarshal(admin.OpenAPISpec, &file); err != nil {
		t.Fatal(err)
	}
	ok := http.HandlerFunc(func(http.ResponseWriter, *http.Request) {})
	handler := admin.Handler(populatedServer{}, ok, ok)
	documented := []string{"GET /{$}"} // The index is not part of the API.
	for path, item := range file["paths"].(object) {
		for method, operation := range item.(object) {
			if method == "parameters" {
				continue
			}
			documented = append(documented, strings.ToUpper(method)+" "+path)
			w := httptest.NewRecorder()
			url := strings.NewReplacer("{name}", "orders.eu", "{id}", "c1", "/stomp/{name}", "/stomp/app.js").Replace(path)
			handler.ServeHTTP(w, httptest.NewRequest(strings.ToUpper(method), url, nil))
			if w.Code != http.StatusOK {
				t.Errorf("%s %s: got %d %s", method, path, w.Code, w.Body)
				continue
			}
			schema := lookup(t, file, operation, "responses", "200", "content", "application/json", "schema")
			if schema == nil {
				continue // The response is not JSON.
			}
			var got any
			if err := json.Unmarshal(w.Body.Bytes(), &got); err != nil {
				t.Errorf("%s %s: %v", method, path, err)
			}
			checkSchema(t, file, method+" "+path, schema, got)
		}
	}
	slices.Sort(documented)
	if served := admin.Patterns(populatedServer{}); !slices.Equal(documented, served) {
		t.Errorf("documented are\n%s\nserved are\n%s", strings.Join(documented, "\n"), strings.Join(served, "\n"))
	}
}

// properties returns the properties of a schema, including those inherited through allOf.
func properties(t *testing.T, file, schema object) object {
	t.Helper()
	all := maps.Clone(lookup(t, file, schema, "properties"))
	others, _ := schema["allOf"].([]any)
	for _, other := range others {
		maps.Copy(all, properties(t, file, lookup(t, file, object{"it": other}, "it")))
	}
	return all
}

// checkSchema checks that a decoded JSON value matches its schema.
func checkSchema(t *testing.T, file object, where string, schema object, got any) {
	t.Helper()
	kind := fmt.Sprint(schema["type"])
	switch v := got.(type) {
	case object:
		if schema["additionalProperties"] != nil {
			return
		}
		want := properties(t, file, schema)
		if a, b := slices.Sorted(maps.Keys(v)), slices.Sorted(maps.Keys(want)); kind != "object" || !slices.Equal(a, b) {
			t.Errorf("%s: got %v, the file has %v", where, a, b)
			return
		}
		for name, value := range v {
			checkSchema(t, file, where+" "+name, lookup(t, file, want, name), value)
		}
	case []any:
		if kind != "array" || len(v) != 1 {
			t.Errorf("%s: got %v, the file has type %s", where, v, kind)
			return
		}
		checkSchema(t, file, where, lookup(t, file, schema, "items"), v[0])
	case string:
		if !strings.Contains(kind, "string") {
			t.Errorf("%s: got %q, the file has type %s", where, v, kind)
		}
	case bool:
		if kind != "boolean" {
			t.Errorf("%s: got %v, the file has type %s", where, v, kind)
		}
	case float64:
		if !strings.Contains(kind, "integer") && !strings.Contains(kind, "number") {
			t.Errorf("%s: got %v, the file has type %s", where, v, kind)
		}
	default:
		t.Errorf("%s: got %v, the file has type %s", where, v, kind)
	}
}

// TestParameters checks that query parameters are validated against the ranges and values documented in openapi.yaml.
func TestParameters(t *testing.T) {
	handler := admin.Handler(populatedServer{}, http.NotFoundHandler(), http.NotFoundHandler())
	for path, want := range map[string]int{
		"/api/v1/connections?limit=10000": 200, "/api/v1/connections?limit=10001": 400, "/api/v1/connections?limit=-1": 400, "/api/v1/connections?offset=x": 400,
		"/api/v1/connections?sort=bytes_out": 200, "/api/v1/connections?sort=id": 400,
		"/api/v1/topics?limit=10000&sort=dropped": 200, "/api/v1/topics?limit=10001": 400, "/api/v1/topics?sort=id": 400,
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
