package natsfields

import (
	"errors"
	"fmt"
	"reflect"
	"strings"
	"sync"
	"unsafe"

	"github.com/nats-io/nats-server/v2/server"
)

// mismatches has an error for each declared field that the linked server lacks. It changes only during initialization.
var mismatches error

// Check returns an error that names each field that nats-server lacks, or has with another type.
func Check() error { return mismatches }

// field is a private field of the type T in the struct Owner.
type field[Owner, T any] struct{ offset uintptr }

// declare looks up a field, and records a mismatch for Check.
func declare[Owner, T any](name string) field[Owner, T] {
	f, err := findField[Owner, T](name)
	mismatches = errors.Join(mismatches, err)
	return f
}

func findField[Owner, T any](name string) (field[Owner, T], error) {
	ownerName := reflect.TypeFor[Owner]().Name()
	owner := findServerType(ownerName)
	if owner == nil {
		return field[Owner, T]{}, fmt.Errorf("nats-server has no struct %s", ownerName)
	}
	found, exists := owner.FieldByName(name)
	if !exists || len(found.Index) > 1 {
		return field[Owner, T]{}, fmt.Errorf("nats-server's %s has no field %s", ownerName, name)
	}
	want := strings.ReplaceAll(reflect.TypeFor[T]().String(), "natsfields.", "server.")
	if found.Type.String() != want {
		return field[Owner, T]{}, fmt.Errorf("nats-server's %s.%s is a %s, not a %s", ownerName, name, found.Type, want)
	}
	return field[Owner, T]{found.Offset}, nil
}

// in returns a pointer to the field of owner. Check must have returned nil.
func (f field[Owner, T]) in(owner *Owner) *T {
	return (*T)(unsafe.Add(unsafe.Pointer(owner), f.offset)) //nolint:gosec // declare has checked the type and offset.
}

// readLocked returns the field of owner, which it reads under the lock in the field mu.
func (f field[Owner, T]) readLocked(owner *Owner, mu field[Owner, sync.RWMutex]) T {
	mu.in(owner).RLock()
	defer mu.in(owner).RUnlock()
	return *f.in(owner)
}

// as returns the pointer in an interface value of the server, or nil if it has another type than *T.
func as[T any](value any) *T {
	v := reflect.ValueOf(value)
	if mismatches != nil || v.Kind() != reflect.Pointer || v.Type().Elem().Name() != reflect.TypeFor[T]().Name() {
		return nil
	}
	return (*T)(v.UnsafePointer())
}

// findServerType returns the struct of nats-server that has the given name, or nil. The server refers to its stores and
// Raft groups only through interfaces, so their types cannot be reached from a public one before they exist.
func findServerType(name string) reflect.Type {
	for _, pointer := range typesByString(strings.TrimSuffix(reflect.TypeFor[*server.Server]().String(), "Server") + name) {
		t := toType(pointer).Elem()
		if t.PkgPath() == reflect.TypeFor[server.Server]().PkgPath() && t.Kind() == reflect.Struct {
			return t
		}
	}
	return nil
}

// Go keeps these two functions for packages that link to them. See https://go.dev/issue/67401.

//go:linkname typesByString reflect.typesByString
func typesByString(s string) []unsafe.Pointer

//go:linkname toType reflect.toType
func toType(t unsafe.Pointer) reflect.Type
