package tmpl

import (
	"bytes"
	"errors"
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"text/template"
	"text/template/parse"
)

// MaxOutput is the largest rendered text in bytes.
const MaxOutput = 1 << 20

// name precedes the position in the errors of text/template.
const name = "template"

// Error is a fault of a template's text.
type Error struct {
	// Line and Column count from 1. Column is 0 if unknown.
	Line, Column int
	// Message is lower case and has no position.
	Message string
	cause   error
}

// Unwrap returns the cause, such as an error from Data.Secret, or nil.
func (e *Error) Unwrap() error { return e.cause }

func (e *Error) Error() string {
	if e.Column == 0 {
		return fmt.Sprintf("line %d: %s", e.Line, e.Message)
	}
	return fmt.Sprintf("line %d:%d: %s", e.Line, e.Column, e.Message)
}

// Render executes the template over data. Its errors are *Error.
func Render(text string, data Data) ([]byte, error) {
	b := &budget{steps: maxSteps, work: maxWork, secret: data.Secret, members: data.Members}
	return b.render(text, visible{data.Machine, data.Pool, data.Vars}, nil)
}

// Text renders a workflow's template within the same limits, without secrets. output returns an earlier step's output.
func Text(text string, dot Run, output func(step string) (string, error)) (string, error) {
	if !strings.Contains(text, "{{") {
		return text, nil
	}
	out, err := (&budget{steps: maxSteps, work: maxWork}).render(text, dot, template.FuncMap{"output": output})
	return string(out), err
}

func (b *budget) render(text string, dot any, more template.FuncMap) ([]byte, error) {
	t, err := template.New(name).Option("missingkey=error").Funcs(b.funcs()).Funcs(more).Parse(text)
	if err != nil {
		return nil, positioned(err)
	}
	for _, function := range []string{secretFunc, membersFunc} {
		if _, err := literalArguments(t, function); err != nil {
			return nil, err
		}
	}
	if err := b.meter(t); err != nil {
		return nil, err
	}
	var out bounded
	if err := t.Execute(&out, dot); err != nil {
		return nil, b.redact(positioned(err))
	}
	return out.Bytes(), nil
}

// Check renders a template for the first and last machine of [Sample] data. Branches that are not taken are only parsed.
func Check(text string, data Data) error {
	if _, err := Render(text, data); err != nil {
		return err
	}
	if n := len(data.Pool.Members); n > 1 {
		last := data.Pool.Members[n-1]
		data.Machine.Name, data.Machine.FQDN, data.Machine.Index, data.Machine.Address = last.Name, last.FQDN, last.Index, last.Address
		_, err := Render(text, data)
		return err
	}
	return nil
}

// errOutput ends an execution that writes too much.
var errOutput = errors.New("the output is larger than 1 MiB")

// bounded is a buffer of at most MaxOutput bytes.
type bounded struct{ bytes.Buffer }

func (b *bounded) Write(p []byte) (int, error) {
	if b.Len()+len(p) > MaxOutput {
		return 0, errOutput
	}
	return b.Buffer.Write(p)
}

// position matches the prefix of text/template's errors, and executing the part that repeats the template's name. They are compiled on
// first use to keep the agent's start fast.
var (
	position = sync.OnceValue(func() *regexp.Regexp {
		return regexp.MustCompile(`^template: ` + name + `:(\d+)(?::(\d+))?: (?s:(.*))$`)
	})
	executing = sync.OnceValue(func() *regexp.Regexp { return regexp.MustCompile(`^executing "[^"]*" at (<.*?>): `) })
)

func positioned(err error) *Error {
	if errors.Is(err, errOutput) {
		return &Error{Line: 1, Message: errOutput.Error()}
	}
	for _, bound := range []error{errSteps, errWork} {
		if errors.Is(err, bound) {
			return &Error{Line: 1, Message: bound.Error()}
		}
	}
	m := position().FindStringSubmatch(err.Error())
	if m == nil {
		return &Error{Line: 1, Message: strings.TrimPrefix(err.Error(), "template: "), cause: err}
	}
	e := &Error{cause: err, Message: executing().ReplaceAllString(m[3], "$1: ")}
	e.Line, _ = strconv.Atoi(m[1])
	if m[2] != "" {
		column, _ := strconv.Atoi(m[2]) // text/template counts bytes from 0
		e.Column = column + 1
	}
	return e
}

// meter puts a call of the budget's step at the start of every loop body and every defined template, so that neither a
// loop without output nor a recursion can go on for long.
func (b *budget) meter(t *template.Template) error {
	probe, err := template.New(name).Funcs(b.funcs()).Parse("{{" + stepFunc + "}}")
	if err != nil {
		return &Error{Line: 1, Message: err.Error()}
	}
	step := probe.Root.Nodes[0]
	for _, defined := range t.Templates() {
		if defined.Tree != nil && defined.Root != nil {
			meterList(defined.Root, step)
			defined.Root.Nodes = append([]parse.Node{step}, defined.Root.Nodes...)
		}
	}
	return nil
}

func meterList(list *parse.ListNode, step parse.Node) {
	if list == nil {
		return
	}
	for _, n := range list.Nodes {
		switch n := n.(type) {
		case *parse.RangeNode:
			meterList(n.List, step)
			meterList(n.ElseList, step)
			n.List.Nodes = append([]parse.Node{step}, n.List.Nodes...)
		case *parse.IfNode:
			meterList(n.List, step)
			meterList(n.ElseList, step)
		case *parse.WithNode:
			meterList(n.List, step)
			meterList(n.ElseList, step)
		}
	}
}
