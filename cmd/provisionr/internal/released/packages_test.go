package released

import (
	"encoding/json"
	"errors"
	"go/importer"
	"go/token"
	"go/types"
	"io"
	"os"
	"os/exec"
	"strings"
	"testing"
)

const module = "github.com/provisionr/provisionr/"

// addLibraries adds the exported names and types of the public Go packages to the surface: the list of public names that later releases
// must keep. For example, the item "package dnsserver" gets a part "(*Server).Run", described by its signature.
func (s surface) addLibraries(t *testing.T) {
	t.Helper()
	list := exec.Command("go", "list", "-deps", "-export", "-json=ImportPath,Export,DepOnly",
		module+"proto/...", module+"dnsserver/...", module+"client")
	list.Stderr = os.Stderr
	out, err := list.Output()
	if err != nil {
		t.Fatal(err)
	}
	exports, libraries := map[string]string{}, []string{}
	for d := json.NewDecoder(strings.NewReader(string(out))); ; {
		var p struct {
			ImportPath, Export string
			DepOnly            bool
		}
		if err := d.Decode(&p); errors.Is(err, io.EOF) {
			break
		} else if err != nil {
			t.Fatal(err)
		}
		exports[p.ImportPath] = p.Export
		if !p.DepOnly {
			libraries = append(libraries, p.ImportPath)
		}
	}
	compiled := importer.ForCompiler(token.NewFileSet(), "gc", func(path string) (io.ReadCloser, error) { return os.Open(exports[path]) })
	for _, path := range libraries {
		p, err := compiled.Import(path)
		if err != nil {
			t.Fatal(err)
		}
		s.addPackage(p)
	}
}

func (s surface) addPackage(p *types.Package) {
	item := "package " + strings.TrimPrefix(p.Path(), module)
	s.add(item, "package", p.Name())
	generated := strings.HasPrefix(item, "package proto/")
	text := func(t types.Type) string {
		return types.TypeString(withoutParamNames(t), func(other *types.Package) string {
			if other == p {
				return ""
			}
			return strings.TrimPrefix(other.Path(), module)
		})
	}
	for _, name := range p.Scope().Names() {
		o := p.Scope().Lookup(name)
		if !o.Exported() {
			continue
		}
		declKind, _, _ := strings.Cut(o.String(), " ")
		if generated {
			// For generated code, record only names. protocols_test.go records the messages and types from the .proto files.
			if types.NewMethodSet(types.NewPointer(o.Type())).Lookup(p, "ProtoReflect") == nil {
				s.add(item, name, declKind)
			}
			continue
		}
		named, _ := o.Type().(*types.Named)
		if declKind != "type" || named == nil || named.Obj() != o {
			s.add(item, name, declKind+" "+text(o.Type()))
			continue
		}
		structure, ok := named.Underlying().(*types.Struct)
		if !ok {
			s.add(item, name, "type "+text(named.Underlying()))
		} else {
			s.add(item, name, "type struct")
			for f := range structure.Fields() {
				if f.Exported() {
					s.add(item, name+"."+f.Name(), text(f.Type()))
				}
			}
		}
		s.methods(item, named, text)
	}
}

// withoutParamNames removes the parameter names from a function type, because renaming a parameter does not break callers.
func withoutParamNames(t types.Type) types.Type {
	f, ok := t.(*types.Signature)
	if !ok {
		return t
	}
	tuple := func(named *types.Tuple) *types.Tuple {
		var vars []*types.Var
		for v := range named.Variables() {
			vars = append(vars, types.NewParam(token.NoPos, nil, "", withoutParamNames(v.Type())))
		}
		return types.NewTuple(vars...)
	}
	return types.NewSignatureType(nil, nil, nil, tuple(f.Params()), tuple(f.Results()), f.Variadic())
}

// methods adds the exported methods of a type. An interface is recorded as a whole instead, because a new method breaks its
// implementers.
func (s surface) methods(item string, named *types.Named, text func(types.Type) string) {
	if types.IsInterface(named) {
		return
	}
	values := types.NewMethodSet(named)
	for m := range types.NewMethodSet(types.NewPointer(named)).Methods() {
		receiver := named.Obj().Name()
		if values.Lookup(m.Obj().Pkg(), m.Obj().Name()) == nil {
			receiver = "(*" + receiver + ")"
		}
		if m.Obj().Exported() {
			s.add(item, receiver+"."+m.Obj().Name(), text(m.Type()))
		}
	}
}
