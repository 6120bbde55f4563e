// Package tree hides a copy-on-write B-tree behind an interface.
//
// Go compiles the methods of a generic type again in every package that can reach the type, even
// through private fields, and most packages can reach the lock table's many trees. An interface
// has no method bodies, so only the package that calls [New] compiles them.
package tree

import "github.com/tidwall/btree"

// A Tree is an ordered set.
type Tree[T any] interface {
	reader[T]
	writer[T]

	// Ascend calls fn for each item in order until it returns false. Descend starts at the end.
	Ascend(fn func(T) bool)
	Descend(fn func(T) bool)
	// Clone returns a tree that shares nodes with this one until either changes.
	Clone() Tree[T]
	// Fork is Clone for a tree that will never change again. It writes nothing to that tree, so
	// it may run beside reads and other forks.
	Fork() Tree[T]
}

type reader[T any] interface {
	Len() int
	Get(T) (T, bool)
	Has(T) bool
	Min() (T, bool)
	Max() (T, bool)
}

type writer[T any] interface {
	ReplaceOrInsert(T) (T, bool)
	Delete(T) (T, bool)
	DeleteMin() (T, bool)
	Clear()
}

// New returns an empty tree whose nodes have up to 2*degree children.
func New[T any](degree int, less func(a, b T) bool) Tree[T] {
	return bTree[T]{btree.NewBTreeGOptions(less, btree.Options{Degree: degree, NoLocks: true})}
}

// AscendFrom is Ascend for the items from pivot on. It is not a method, because a call through
// the interface would move fn and its variables to the heap, and most requests make such a scan.
func AscendFrom[T any](t Tree[T], pivot T, fn func(T) bool) { t.(bTree[T]).items.Ascend(pivot, fn) }

// bTree does not embed the library's type, which would compile a wrapper for each of its methods.
type bTree[T any] struct{ items *btree.BTreeG[T] }

func (t bTree[T]) Len() int                         { return t.items.Len() }
func (t bTree[T]) Get(key T) (T, bool)              { return t.items.Get(key) }
func (t bTree[T]) Min() (T, bool)                   { return t.items.Min() }
func (t bTree[T]) Max() (T, bool)                   { return t.items.Max() }
func (t bTree[T]) ReplaceOrInsert(item T) (T, bool) { return t.items.Set(item) }
func (t bTree[T]) Delete(key T) (T, bool)           { return t.items.Delete(key) }
func (t bTree[T]) DeleteMin() (T, bool)             { return t.items.PopMin() }
func (t bTree[T]) Clear()                           { t.items.Clear() }
func (t bTree[T]) Ascend(fn func(T) bool)           { t.items.Scan(fn) }
func (t bTree[T]) Descend(fn func(T) bool)          { t.items.Reverse(fn) }
func (t bTree[T]) Clone() Tree[T]                   { return bTree[T]{t.items.Copy()} }

func (t bTree[T]) Has(key T) bool {
	_, found := t.items.Get(key)
	return found
}

func (t bTree[T]) Fork() Tree[T] {
	header := *t.items
	return bTree[T]{header.Copy()}
}
