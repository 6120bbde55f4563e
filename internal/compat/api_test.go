//go:build integration

package compat

import (
	"go/types"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"holdfast/internal/testkit/gotypes"
)

// TestSurfaceGo lists the API in the manner of the Go distribution's api files. A
// type is written with its released name, so it may move behind an alias.
func TestSurfaceGo(t *testing.T) {
	var objects []types.Object
	for _, file := range append(must(filepath.Glob(root+"/adaptor/*/go.mod"))(t), root+"/go.mod") {
		module := strings.TrimSuffix(file, "/go.mod")
		load := gotypes.Load
		if module != root {
			load = gotypes.LoadSource // client-go alone takes minutes to compile
		}
		for path, p := range must(load(module, "./..."))(t) {
			if p.Name() == "main" || slices.Contains(strings.Split(path, "/"), "internal") {
				continue
			}
			for _, name := range p.Scope().Names() {
				if o := p.Scope().Lookup(name); o.Exported() {
					objects = append(objects, o)
				}
			}
		}
	}
	slices.SortFunc(objects, func(a, b types.Object) int { return strings.Compare(fullName(a), fullName(b)) })
	eachRelease(t, func(t *testing.T, r release) { verifyAPI(t, r, objects) })
}

func verifyAPI(t *testing.T, r release, objects []types.Object) {
	releasedTypes := map[string]bool{}
	if !r.recording() {
		for _, fact := range r.surface(t, "go", nil) {
			if name, _, isType := strings.Cut(fact, " type "); isType {
				releasedTypes[name] = true
			}
		}
	}
	a := api{public: map[string]string{}}
	for _, o := range objects {
		named, ok := types.Unalias(o.Type()).(*types.Named)
		if _, isType := o.(*types.TypeName); isType && ok && (r.recording() || releasedTypes[fullName(o)]) {
			a.public[fullName(named.Obj())] = fullName(o)
		}
	}
	for _, o := range objects {
		a.addObject(o)
	}
	a.verifyRelease(t, r, "go")
}

func fullName(o types.Object) string { return o.Pkg().Path() + "." + o.Name() }

type api struct {
	surface
	public map[string]string // from a type's defined name to its released name
}

func (a *api) addObject(o types.Object) {
	switch o := o.(type) {
	case *types.Const:
		a.add("%s const %s = %s", fullName(o), a.text(o.Type()), o.Val().ExactString())
	case *types.Var:
		a.add("%s var %s", fullName(o), a.text(o.Type()))
	case *types.Func:
		a.add("%s %s", fullName(o), a.text(o.Type()))
	case *types.TypeName:
		a.addType(fullName(o), types.Unalias(o.Type()))
	}
}

func (a *api) addType(name string, t types.Type) {
	switch u := t.Underlying().(type) {
	case *types.Struct:
		a.add("%s type struct", name)
		if types.Comparable(t) {
			a.add("%s is comparable", name)
		}
		for f := range u.Fields() {
			if f.Exported() {
				a.add("%s.%s field %s", name, f.Name(), a.text(f.Type()))
			}
		}
	case *types.Interface:
		var methods []string // a new one would break implementations
		for m := range u.Methods() {
			if !m.Exported() {
				methods = []string{"sealed"}
				break
			}
			methods = append(methods, m.Name())
		}
		a.add("%s type interface %v", name, methods)
	default:
		a.add("%s type %s", name, a.text(u))
	}
	for kind, receiver := range map[string]types.Type{"method": t, "pointer method": types.NewPointer(t)} {
		for m := range types.NewMethodSet(receiver).Methods() {
			// The methods of generated messages follow from their fields.
			if m.Obj().Exported() && !strings.HasPrefix(name, "holdfast/wire/holdfastv1.") {
				a.add("%s.%s %s %s", name, m.Obj().Name(), kind, a.text(m.Type()))
			}
		}
	}
}

var qualifiedName = regexp.MustCompile(`holdfast[\w/]*\.\w+`)

// internalFolders matches the folders that group the packages under internal. Programs
// cannot import these packages, so moving one to another folder breaks nothing.
var internalFolders = regexp.MustCompile(`^holdfast/internal/(\w+/)+`)

func (a *api) text(t types.Type) string {
	return qualifiedName.ReplaceAllStringFunc(normalize(t).String(), func(name string) string {
		if public, ok := a.public[name]; ok {
			return public
		}
		return internalFolders.ReplaceAllString(name, "holdfast/internal/")
	})
}

// normalize removes aliases and parameter names, which callers cannot depend on.
func normalize(t types.Type) types.Type {
	switch t := types.Unalias(t).(type) {
	case *types.Pointer:
		return types.NewPointer(normalize(t.Elem()))
	case *types.Slice:
		return types.NewSlice(normalize(t.Elem()))
	case *types.Chan:
		return types.NewChan(t.Dir(), normalize(t.Elem()))
	case *types.Map:
		return types.NewMap(normalize(t.Key()), normalize(t.Elem()))
	case *types.Signature:
		return types.NewSignatureType(nil, nil, nil, unnamed(t.Params()), unnamed(t.Results()), t.Variadic())
	default:
		return t
	}
}

func unnamed(tuple *types.Tuple) *types.Tuple {
	var vars []*types.Var
	for v := range tuple.Variables() {
		vars = append(vars, types.NewParam(0, nil, "", normalize(v.Type())))
	}
	return types.NewTuple(vars...)
}
