// Package parts inserts lines and marked blocks into a file that the agent does not manage as a whole, and removes them again. It does
// no I/O. A block looks like this:
//
//	# BEGIN provisionr MARKER
//	...
//	# END provisionr MARKER
//
// Other lines keep their bytes and their order. New lines end as the text's first line does, with LF or CRLF. [Edit] is safe to repeat
// with the changes that it returned, whether or not the edited text was stored.
package parts

import (
	"cmp"
	"crypto/sha256"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
)

// Part is a line or a block. With neither, the lines that match are removed.
type Part struct {
	Line, Block string
	// Match selects the lines that Line replaces, and Before the line before which the part is added. Either may be nil.
	Match, Before *regexp.Regexp
	// Marker names a block in its BEGIN and END lines, and Comment is the comment prefix of those lines (default "#").
	Marker, Comment string
}

// Change records one modification that a part made to the text, with everything needed to undo it.
type Change struct {
	// Part identifies the part.
	Part string `json:"part"`
	// Marks are those of a block that was added.
	Marks *marks `json:"marks,omitempty"`
	// Put is a line that was added, and Took one that was removed. With both, one replaced the other.
	Put  string       `json:"put,omitempty"`
	Took *removedLine `json:"took,omitempty"`
}

// removedLine is a line that was removed, and its former position.
type removedLine struct {
	Text string `json:"text"`
	// After is the line before it, Index its position, and Count how many lines had its text.
	After string `json:"after"`
	Index int    `json:"index"`
	Count int    `json:"count"`
}

// marks are the first and the last line of a block.
type marks [2]string

func (p Part) marks() marks {
	mark := func(word string) string {
		return strings.TrimSpace(cmp.Or(p.Comment, "#") + " " + word + " provisionr " + p.Marker)
	}
	return marks{mark("BEGIN"), mark("END")}
}

// id identifies the part in a Change. A block's ID does not depend on its content, so that a changed block stays in place.
func (p Part) id() string {
	if p.Block != "" {
		return p.marks()[0]
	}
	return fmt.Sprintf("%x", sha256.Sum256(fmt.Appendf(nil, "%q %v %v", p.Line, p.Match, p.Before)))
}

// Edit applies the wanted parts to content, after undoing the earlier changes of parts that are not wanted any more. It returns the new
// content, and the changes to pass as earlier next time.
func Edit(content string, wanted []Part, earlier []Change) (edited string, changes []Change, err error) {
	t := parse(content)
	stale := func(c Change) bool {
		return !slices.ContainsFunc(wanted, func(p Part) bool { return p.id() == c.Part })
	}
	for _, c := range slices.Backward(earlier) {
		if !stale(c) {
			continue
		}
		if err := t.undo(c); err != nil {
			return "", nil, err
		}
	}
	e := editor{text: t, wanted: wanted, changes: slices.DeleteFunc(slices.Clone(earlier), stale)}
	for i, p := range wanted {
		apply := e.applyLine
		if p.Block != "" {
			apply = e.applyBlock
		}
		made, err := apply(i)
		if err != nil {
			return "", nil, err
		}
		// Record only a part's first application and not later repairs, so that undoing it restores the original lines.
		if id := p.id(); !slices.ContainsFunc(e.changes, func(c Change) bool { return c.Part == id }) {
			for _, c := range made {
				c.Part = id
				e.changes = append(e.changes, c)
			}
		}
	}
	return t.String(), e.changes, nil
}

type editor struct {
	*text
	wanted  []Part
	changes []Change
}

func (e *editor) applyBlock(n int) ([]Change, error) {
	p := e.wanted[n]
	m := p.marks()
	body := parse(p.Block).lines
	if slices.ContainsFunc(body, func(l line) bool { return isMark.MatchString(l.text) }) {
		return nil, errors.New("a block contains the mark of a block")
	}
	from, to, err := e.span(m)
	if err != nil {
		return nil, err
	}
	if from == to {
		from = e.place(n)
		to = from
	}
	texts := []string{m[0]}
	for _, l := range body {
		texts = append(texts, l.text)
	}
	e.replace(from, to, append(texts, m[1])...)
	return []Change{{Marks: &m}}, nil
}

// applyLine replaces the first matching line by the part's line, or adds that line, unless it is already there. It removes all other
// matching lines.
func (e *editor) applyLine(n int) (made []Change, err error) {
	p := e.wanted[n]
	if strings.ContainsAny(p.Line, "\r\n") {
		return nil, errors.New("a line contains a line break")
	}
	missing := p.Line != "" && e.find(p.Line) < 0
	for i := e.nextMatch(p.Match, 0); i >= 0; i = e.nextMatch(p.Match, i) {
		c := Change{Took: e.describe(i)}
		if missing {
			c.Put, missing = p.Line, false
			e.lines[i].text = p.Line
		} else {
			e.replace(i, i+1)
		}
		made = append(made, c)
	}
	if missing {
		at := e.place(n)
		e.replace(at, at, p.Line)
		made = append(made, Change{Put: p.Line})
	}
	return made, nil
}

// nextMatch returns the first line from an index on that matches and belongs to no part, or -1.
func (e *editor) nextMatch(pattern *regexp.Regexp, from int) int {
	if pattern == nil {
		return -1
	}
	for i, text := range e.outsideBlocks() {
		if i < from || !pattern.MatchString(text) {
			continue
		}
		if !slices.ContainsFunc(e.wanted, func(p Part) bool { return p.Line != "" && p.Line == text }) {
			return i
		}
	}
	return -1
}

// place returns where a new part goes. It precedes later parts that were added at the same place, so that they keep their order.
func (e *editor) place(n int) int {
	p, at := e.wanted[n], len(e.lines)
	if i := e.nextMatch(p.Before, 0); i >= 0 {
		at = i
	}
	for _, later := range e.wanted[n+1:] {
		id := later.id()
		added := slices.ContainsFunc(e.changes, func(c Change) bool { return c.Part == id && c.Took == nil })
		if !added || fmt.Sprint(later.Before) != fmt.Sprint(p.Before) {
			continue
		}
		i := e.find(later.Line)
		if later.Block != "" {
			i = e.index(later.marks()[0])
		}
		if i >= 0 {
			return min(at, i)
		}
	}
	return at
}
