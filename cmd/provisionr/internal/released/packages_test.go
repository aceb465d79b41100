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

// libraries adds the exported names of the Go packages that others may import, with their types.
func (s surface) libraries(t *testing.T) {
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
		s.library(p)
	}
}

func (s surface) library(p *types.Package) {
	thing := "package " + strings.TrimPrefix(p.Path(), module)
	s.add(thing, "package", p.Name())
	generated := strings.HasPrefix(thing, "package proto/")
	text := func(t types.Type) string {
		return types.TypeString(unnamed(t), func(other *types.Package) string {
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
		what, _, _ := strings.Cut(o.String(), " ")
		if generated {
			// The types of generated names follow from the .proto files, and protocols already records the messages.
			if types.NewMethodSet(types.NewPointer(o.Type())).Lookup(p, "ProtoReflect") == nil {
				s.add(thing, name, what)
			}
			continue
		}
		named, _ := o.Type().(*types.Named)
		if what != "type" || named == nil || named.Obj() != o {
			s.add(thing, name, what+" "+text(o.Type()))
			continue
		}
		structure, ok := named.Underlying().(*types.Struct)
		if !ok {
			s.add(thing, name, "type "+text(named.Underlying()))
		} else {
			s.add(thing, name, "type struct")
			for f := range structure.Fields() {
				if f.Exported() {
					s.add(thing, name+"."+f.Name(), text(f.Type()))
				}
			}
		}
		s.methods(thing, named, text)
	}
}

// unnamed leaves the names of parameters out.
func unnamed(t types.Type) types.Type {
	f, ok := t.(*types.Signature)
	if !ok {
		return t
	}
	tuple := func(named *types.Tuple) *types.Tuple {
		var vars []*types.Var
		for v := range named.Variables() {
			vars = append(vars, types.NewParam(token.NoPos, nil, "", unnamed(v.Type())))
		}
		return types.NewTuple(vars...)
	}
	return types.NewSignatureType(nil, nil, nil, tuple(f.Params()), tuple(f.Results()), f.Variadic())
}

// methods adds the exported methods of a type. An interface is recorded as a whole instead, because a new method breaks its
// implementers.
func (s surface) methods(thing string, named *types.Named, text func(types.Type) string) {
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
			s.add(thing, receiver+"."+m.Obj().Name(), text(m.Type()))
		}
	}
}
