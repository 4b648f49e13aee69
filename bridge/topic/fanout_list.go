package topic

import "sync/atomic"

// list holds values in the order in which they were added. Adding and removing take constant time on average, and
// reading takes no lock. The caller serializes add, remove and isEmpty. The method all may run concurrently with them.
// The zero value is an empty list.
//
// add appends in place, beyond the end of the slice that a reader may hold. remove leaves a gap, and copies the
// remaining elements when more than half of the slots are gaps.
type list[T any] struct {
	slots atomic.Pointer[[]atomic.Pointer[element[T]]]
	count int // the slots that are not gaps
}

// element is a value in a list.
type element[T any] struct {
	value T
	index int // the element's slot, or -1 after its removal; readers do not use it
}

func (l *list[T]) loadSlots() []atomic.Pointer[element[T]] {
	if slots := l.slots.Load(); slots != nil {
		return *slots
	}
	return nil
}

// all iterates over the values. It skips those that are added meanwhile, and may include those that are removed
// meanwhile.
func (l *list[T]) all(yield func(*T) bool) {
	slots := l.loadSlots()
	for i := range slots {
		if e := slots[i].Load(); e != nil && !yield(&e.value) {
			return
		}
	}
}

func (l *list[T]) isEmpty() bool { return l.count == 0 }

// add appends e, whose value must be ready for readers, and returns it.
func (l *list[T]) add(e *element[T]) *element[T] {
	l.slots.Store(new(appendElement(l.loadSlots(), e)))
	l.count++
	return e
}

// remove removes e, which must be in the list.
func (l *list[T]) remove(e *element[T]) {
	slots := l.loadSlots()
	slots[e.index].Store(nil)
	e.index = -1
	l.count--
	if 2*l.count >= len(slots) {
		return
	}
	remaining := make([]atomic.Pointer[element[T]], 0, l.count)
	for i := range slots {
		if kept := slots[i].Load(); kept != nil {
			remaining = appendElement(remaining, kept)
		}
	}
	l.slots.Store(&remaining)
}

func appendElement[T any](slots []atomic.Pointer[element[T]], e *element[T]) []atomic.Pointer[element[T]] {
	e.index = len(slots)
	slots = append(slots, atomic.Pointer[element[T]]{})
	slots[e.index].Store(e)
	return slots
}
