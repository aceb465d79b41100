package tmpl

import (
	"encoding/base64"
	"errors"
	"fmt"
	"maps"
	"math"
	"math/big"
	"reflect"
	"slices"
	"strings"
	"sync"

	sprig "github.com/go-task/slim-sprig/v3"
)

// function is a Helm-compatible template function. It must be pure and must not modify its arguments, so that no value can become
// cyclic.
type function struct {
	// do is the Go function. Arguments are converted to the types of its parameters.
	do any
	// bound estimates the bytes that a call allocates or reads, given the converted arguments. It is required if that can be more than
	// a few times the size of the arguments.
	bound func(args []any) int
	// picks is set if the function returns a part of its arguments without reading the lists and maps among them.
	picks bool
}

// library lists the functions that have Helm's names and order of arguments. It is an allow-list: the rest of sprig reads the clock or
// the environment, depends on the order of maps, changes values, or hides errors.
var library = sync.OnceValue(func() map[string]function {
	from := sprig.GenericFuncMap()
	split := function{do: from["splitList"], bound: func(a []any) int { return elementSize * strings.Count(a[1].(string), a[0].(string)) }}
	indented := func(a []any) int { return cappedProduct(a[0].(int), 1+strings.Count(a[1].(string), "\n")) }
	all := map[string]function{
		"add": {do: integerFunc((*big.Int).Add)}, "sub": {do: integerFunc((*big.Int).Sub)}, "mul": {do: integerFunc((*big.Int).Mul)},
		"div": {do: divisionFunc((*big.Int).Quo)}, "mod": {do: divisionFunc((*big.Int).Rem)},
		"min":  {do: func(first int, more ...int) int { return slices.Min(append(more, first)) }},
		"max":  {do: func(first int, more ...int) int { return slices.Max(append(more, first)) }},
		"addf": {do: decimalFunc((*big.Rat).Add)}, "subf": {do: decimalFunc((*big.Rat).Sub)},
		"mulf": {do: decimalFunc((*big.Rat).Mul)}, "divf": {do: decimalFunc((*big.Rat).Quo)},
		"int": {do: roundingFunc(math.Trunc)}, "ceil": {do: roundingFunc(math.Ceil)}, "round": {do: roundingFunc(math.Round)},

		defaultFunc: {do: orDefault, picks: true},
		"ternary":   {do: from["ternary"], picks: true},
		"hasKey":    {do: from["hasKey"], picks: true},

		"split": split, "splitList": split,
		"indent": {do: from["indent"], bound: indented}, "nindent": {do: from["nindent"], bound: indented},
		"repeat":  {do: from["repeat"], bound: func(a []any) int { return cappedProduct(a[0].(int), len(a[1].(string))) }},
		"replace": {do: from["replace"], bound: replacementSize},
		"trimAll": {do: from["trimAll"], bound: func(a []any) int { return size(a[0]) * size(a[1]) / bytesPerOperation }},
		"b64dec":  {do: fromBase64},

		"toJson": {do: from["mustToRawJson"]}, "toPrettyJson": {do: from["mustToPrettyJson"]},
		"toYaml": {do: toYAML}, "fromJson": {do: fromJSON},

		"until":   {do: from["until"], bound: func(a []any) int { return cappedProduct(a[0].(int), elementSize) }},
		"without": {do: without, bound: func(a []any) int { return size(a[0]) * len(a) / bytesPerOperation }},
		"first":   {do: from["mustFirst"]}, "last": {do: from["mustLast"]}, "rest": {do: from["mustRest"]},
		"append": {do: from["mustAppend"]}, "has": {do: has},
		"concat": {do: slices.Concat[[]any]}, "uniq": {do: unique}, "dict": {do: makeDict},
		"keys": {do: func(m map[string]any) []string { return slices.Sorted(maps.Keys(m)) }},
	}
	for name := range strings.FieldsSeq("trim trimPrefix trimSuffix contains hasPrefix hasSuffix toString b64enc sha256sum list") {
		all[name] = function{do: from[name]}
	}
	// Unlike sprig's, this sorts a copy.
	all["sortAlpha"] = function{do: func(list []any) []string {
		return slices.Sorted(slices.Values(from["toStrings"].(func(any) []string)(list)))
	}}
	return all
})

// cappedProduct multiplies a count from a template by a size, without overflow. It treats a negative count as too large.
func cappedProduct(count, size int) int { return int(min(uint(count), MaxOutput+1)) * size }

func replacementSize(args []any) int {
	old, with, text := args[0].(string), args[1].(string), args[2].(string)
	return strings.Count(text, old) * len(with)
}

// call runs a library function. It charges the size of the arguments and f.bound against the limits before the function can allocate.
func (b *rendering) call(f function, args []any) (any, error) {
	do := reflect.ValueOf(f.do)
	if err := b.shared.take(libraryCost); err != nil {
		return nil, err
	}
	read := args
	if f.picks {
		read = slices.DeleteFunc(slices.Clone(args), composite)
	}
	if err := b.spend(size(read...)); err != nil {
		return nil, err
	}
	in, err := convertAll(do.Type(), args)
	if err != nil {
		return nil, err
	}
	if f.bound != nil {
		if err := b.spend(f.bound(args)); err != nil {
			return nil, err
		}
	}
	out := do.Call(in)
	if len(out) == 2 && !out[1].IsNil() {
		return nil, out[1].Interface().(error)
	}
	result := out[0].Interface()
	switch {
	case result == nil:
		return null(nil), nil
	case f.picks:
		return result, nil
	}
	return result, b.spend(size(result))
}

// convertAll converts args in place to the parameters of a function, and returns them for the call.
func convertAll(f reflect.Type, args []any) (in []reflect.Value, err error) {
	fixed := f.NumIn()
	if f.IsVariadic() {
		fixed--
	}
	if len(args) < fixed || (len(args) > fixed && !f.IsVariadic()) {
		return nil, fmt.Errorf("%w: want %d, got %d", errArguments, fixed, len(args))
	}
	for i := range args {
		parameter := f.In(min(i, f.NumIn()-1))
		if i >= fixed {
			parameter = parameter.Elem()
		}
		if args[i], err = convert(args[i], parameter.Kind()); err != nil {
			return nil, err
		}
		in = append(in, reflect.ValueOf(args[i]))
	}
	return in, nil
}

var errArguments = errors.New("wrong number of arguments")

func convert(value any, to reflect.Kind) (any, error) {
	if value == nil {
		value = null(nil)
	}
	switch to {
	case reflect.String:
		return asText(value)
	case reflect.Int:
		return asInt(value)
	case reflect.Float64:
		return asFloat(value)
	case reflect.Bool:
		return asBool(value)
	case reflect.Slice:
		return asList(value)
	case reflect.Map:
		return asMap(value)
	}
	return value, nil
}

func fromBase64(text string) (string, error) {
	data, err := base64.StdEncoding.DecodeString(text)
	return string(data), err
}

func has(wanted any, list []any) bool {
	return slices.ContainsFunc(list, func(element any) bool { return sameElement(wanted, element) })
}

func without(list []any, unwanted ...any) []any {
	return slices.DeleteFunc(append([]any{}, list...), func(element any) bool { return has(element, unwanted) })
}

// unique keeps the first of the elements that print alike.
func unique(list []any) []any {
	seen := map[string]bool{}
	return slices.DeleteFunc(list, func(element any) bool {
		text := fmt.Sprint(element)
		again := seen[text]
		seen[text] = true
		return again
	})
}

func makeDict(args ...any) (map[string]any, error) {
	m := map[string]any{}
	for pair := range slices.Chunk(args, 2) {
		key, err := asText(pair[0])
		if err != nil {
			return nil, err
		}
		if len(pair) < 2 {
			return nil, fmt.Errorf("the key %s has no value", describe(key))
		}
		m[key] = pair[1]
	}
	return m, nil
}
