package tmpl

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"math/big"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"text/template"
)

// The types of the variables that are neither text, lists nor maps.
const (
	Boolean = "boolean"
	Number  = "number"
	Null    = "null"
)

// TypeOf returns [Boolean] or [Number] if a text spells one, and otherwise "". A number that JSON cannot spell, such as 0644, is text.
func TypeOf(text string) string {
	if slices.Contains([]string{"true", "True", "TRUE", "false", "False", "FALSE"}, text) {
		return Boolean
	}
	if _, err := strconv.ParseFloat(text, 64); err == nil && json.Valid([]byte(text)) {
		return Number
	}
	return ""
}

// typed is a variable that is a boolean or a number. It prints as it was written, and functions that take text accept it.
//
// text/template derives the truth of a value from its kind, and takes every struct and all text for true. So this is a slice that is empty
// for false and 0, and keeps the text in its capacity.
type typed []string

// typedValue returns what templates see of a variable that has a type.
func typedValue(text, kind string) any {
	switch {
	case kind == Null:
		return null(nil)
	case isFalse(text):
		return typed{text}[:0]
	}
	return typed{text}
}

// isFalse reports whether the text of a boolean or a number is false or zero.
func isFalse(text string) bool {
	n, err := strconv.ParseFloat(text, 64)
	return strings.EqualFold(text, "false") || (err == nil && n == 0)
}

func (t typed) String() string { return t[:1][0] }

// value returns a bool, an int or a float64.
func (t typed) value() any {
	if n, err := strconv.Atoi(t.String()); err == nil {
		return n
	}
	if f, err := strconv.ParseFloat(t.String(), 64); err == nil {
		return f
	}
	return len(t) > 0
}

// MarshalJSON keeps the digits of a number.
func (t typed) MarshalJSON() ([]byte, error) {
	if b, ok := t.value().(bool); ok {
		return json.Marshal(b)
	}
	return []byte(t.String()), nil
}

// textVerbs are the verbs of printf that print a typed variable as it was written.
const textVerbs = "svq"

// Format implements fmt.Formatter.
func (t typed) Format(f fmt.State, verb rune) {
	value := t.value()
	if n, whole := value.(int); whole && strings.ContainsRune("eEfFgG", verb) {
		value = float64(n)
	}
	if strings.ContainsRune(textVerbs, verb) {
		value = t.String()
	}
	fmt.Fprintf(f, fmt.FormatString(f, verb), value)
}

// asWritten returns the text of a typed variable, and any other value as it is.
func asWritten(value any) any {
	if t, ok := value.(typed); ok {
		return t.String()
	}
	return value
}

// typedFuncs returns replacements for the built-in functions that cannot read typed variables. They give the same results for other values.
func typedFuncs() template.FuncMap {
	ordered := func(accepted ...int) func(a, b any) (bool, error) {
		return func(a, b any) (bool, error) {
			sign, err := order(a, b)
			return slices.Contains(accepted, sign), err
		}
	}
	return template.FuncMap{
		"lt": ordered(-1), "le": ordered(-1, 0), "gt": ordered(1), "ge": ordered(0, 1),
		"eq": equalsAny,
		"ne": func(a, b any) (bool, error) {
			same, err := equal(a, b)
			return !same, err
		},
		"len": length, "slice": slice,
	}
}

var errIncomparable = errors.New("incompatible types for comparison")

func equalsAny(a, b any, more ...any) (bool, error) {
	for _, other := range append([]any{b}, more...) {
		if same, err := equal(a, other); same || err != nil {
			return same, err
		}
	}
	return false, nil
}

// equal compares a typed variable with text as it was written, and with other values by its value.
func equal(a, b any) (bool, error) {
	if isNull(a) || isNull(b) {
		return (isNull(a) || a == "") && (isNull(b) || b == ""), nil
	}
	_, firstIsText := a.(string)
	_, secondIsText := b.(string)
	if firstIsText || secondIsText {
		a, b = asWritten(a), asWritten(b)
	}
	s, firstIsTyped := a.(typed)
	t, secondIsTyped := b.(typed)
	if x, y := numberOf(a), numberOf(b); x != nil && y != nil && (firstIsTyped || secondIsTyped) {
		return x.Cmp(y) == 0, nil
	}
	if firstIsTyped {
		a = s.value()
	}
	if secondIsTyped {
		b = t.value()
	}
	sameType := reflect.TypeOf(a) == reflect.TypeOf(b) && reflect.ValueOf(a).Comparable()
	if sameType || (firstIsTyped && secondIsTyped) {
		return a == b, nil
	}
	sign, err := order(a, b)
	return sign == 0 && err == nil, err
}

func isNull(value any) bool {
	_, ok := value.(null)
	return ok || value == nil
}

// order compares two numbers or two texts. Beside a typed number, a text that spells a number counts as one.
func order(a, b any) (int, error) {
	isText := func(value any) bool { return reflect.ValueOf(value).Kind() == reflect.String }
	_, firstIsTyped := a.(typed)
	_, secondIsTyped := b.(typed)
	if x, y := numberOf(a), numberOf(b); x != nil && y != nil && (firstIsTyped || secondIsTyped || !isText(a) && !isText(b)) {
		return x.Cmp(y), nil
	}
	if a, b = asWritten(a), asWritten(b); isText(a) && isText(b) {
		return cmp.Compare(fmt.Sprint(a), fmt.Sprint(b)), nil
	}
	return 0, errIncomparable
}

// numberOf returns the number that a value is or spells, or nil.
func numberOf(value any) *big.Float {
	if n, err := asInt(value); err == nil {
		return new(big.Float).SetInt64(int64(n))
	}
	if f, err := asFloat(value); err == nil {
		return big.NewFloat(f)
	}
	return nil
}

// sameElement is the comparison of has and without, for which values of different types merely differ.
func sameElement(a, b any) bool {
	_, firstIsTyped := a.(typed)
	_, secondIsTyped := b.(typed)
	if !firstIsTyped && !secondIsTyped {
		return reflect.DeepEqual(a, b)
	}
	same, _ := equal(a, b)
	return same
}

func length(value any) (int, error) {
	switch v := reflect.ValueOf(asWritten(value)); v.Kind() {
	case reflect.String, reflect.Slice, reflect.Map:
		return v.Len(), nil
	}
	return 0, fmt.Errorf("%s has no length", describe(value))
}

func slice(value any, indexes ...any) (any, error) {
	v := reflect.ValueOf(asWritten(value))
	if (v.Kind() != reflect.String && v.Kind() != reflect.Slice) || len(indexes) > 3 {
		return nil, fmt.Errorf("cannot slice %s with %d indexes", describe(value), len(indexes))
	}
	bounds := [3]int{0, v.Len()}
	for i, index := range indexes {
		var err error
		if bounds[i], err = asInt(index); err != nil {
			return nil, err
		}
	}
	if bounds[0] < 0 || bounds[0] > bounds[1] || bounds[1] > v.Len() {
		return nil, fmt.Errorf("index out of range: %d to %d", bounds[0], bounds[1])
	}
	return v.Slice(bounds[0], bounds[1]).Interface(), nil
}
