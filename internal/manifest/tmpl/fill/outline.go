package fill

import (
	"crypto/sha256"
	"fmt"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/provisionr/provisionr/internal/manifest/tmpl"
)

// Outline is a YAML text with a word in the place of each value. Its structure is therefore the author's alone.
type Outline struct {
	Text string
	// Mark begins each of those words, and occurs nowhere else.
	Mark string
	// Open means that a value begins a line, where it may stand for fields or documents.
	Open   bool
	values []value
}

// value is a piece, without the indentation that went into the outline.
type value struct {
	tmpl.Piece
	// index is its place among all pieces.
	index int
	// node is set if the template has encoded the value.
	node *yaml.Node
	// before and after surround the word. They make entries that toYaml adds to the author's map or list look like an entry.
	before, after string
}

// NewOutline returns the outline of a YAML text.
func NewOutline(pieces []tmpl.Piece) (*Outline, error) {
	hash := sha256.New()
	for _, p := range pieces {
		hash.Write([]byte(p.Text))
	}
	o := &Outline{Mark: fmt.Sprintf("v%xv", hash.Sum(nil)[:6])}
	var out strings.Builder
	// blank means that the line so far has only indentation and the dashes of lists.
	blank := true
	write := func(text string) {
		out.WriteString(text)
		lineStart := strings.LastIndexByte(text, '\n') + 1
		blank = (blank || lineStart > 0) && strings.Trim(text[lineStart:], " -") == ""
	}
	for i, p := range pieces {
		if p.Kind == tmpl.Literal {
			write(p.Text)
			continue
		}
		v := value{Piece: p, index: i}
		lead, trail := v.unindent()
		write(lead)
		o.Open = o.Open || blank && p.Kind == tmpl.Plain
		if err := v.shape(blank); err != nil {
			return nil, err
		}
		write(v.before + o.Mark + strconv.Itoa(len(o.values)) + "v" + v.after + trail)
		o.values = append(o.values, v)
	}
	o.Text = out.String()
	return o, nil
}

// unindent undoes indent and nindent, and returns the white space at the ends, which is YAML's to interpret.
func (v *value) unindent() (lead, trail string) {
	if v.Indent == 0 {
		return "", ""
	}
	spaces := strings.Repeat(" ", v.Indent)
	text := strings.TrimPrefix(strings.TrimPrefix(v.Text, "\n"), spaces)
	lead = v.Text[:len(v.Text)-len(text)]
	text = strings.ReplaceAll(text, "\n"+spaces, "\n")
	v.Text = strings.TrimRight(text, "\n")
	return lead, text[len(v.Text):]
}

func (v *value) shape(beginsLine bool) (err error) {
	if v.Kind != tmpl.Quoted && v.Kind != tmpl.JSON && v.Kind != tmpl.YAML {
		return nil
	}
	if v.node, err = v.Node(); err != nil || v.Kind != tmpl.YAML || !beginsLine || len(v.node.Content) == 0 {
		return err
	}
	if v.node.Kind == yaml.MappingNode {
		v.after = ": 0"
	} else {
		v.before = "- "
	}
	return nil
}

// cut finds the first word of a value in a text. v is nil if there is none.
func (o *Outline) cut(text string) (before string, v *value, after string) {
	before, rest, _ := strings.Cut(text, o.Mark)
	number, after, _ := strings.Cut(rest, "v")
	i, err := strconv.ParseUint(number, 10, 31)
	if err != nil || int(i) >= len(o.values) {
		return text, nil, ""
	}
	return before, &o.values[i], after
}

// whole returns the value that a node stands for, if it is only that value's word, without quotes.
func (o *Outline) whole(n *yaml.Node) *value {
	if before, v, after := o.cut(n.Value); n.Kind == yaml.ScalarNode && n.Style == 0 && before == "" && after == "" {
		return v
	}
	return nil
}

// split returns the pieces of a scalar's text.
func (o *Outline) split(text string) (pieces []tmpl.Piece) {
	for {
		before, v, after := o.cut(text)
		if v == nil {
			return append(pieces, tmpl.Piece{Text: text})
		}
		before, text = strings.TrimSuffix(before, v.before), strings.TrimPrefix(after, v.after)
		// What YAML has left of the first line's indentation is that of the other lines too.
		p, left := v.Piece, len(before)-len(strings.TrimRight(before, " "))
		p.Text = strings.ReplaceAll(p.Text, "\n", "\n"+strings.Repeat(" ", min(left, v.Indent)))
		pieces = append(pieces, tmpl.Piece{Text: before}, p)
	}
}
