package parts

import (
	"cmp"
	"fmt"
	"iter"
	"regexp"
	"slices"
	"strings"
)

var isMark = regexp.MustCompile(`^\S+ (BEGIN|END) provisionr( \S+)?$`)

// text is a file split into lines. It may contain blocks that the agent manages, each between a BEGIN and an END line (the marks).
type text struct {
	lines []line
	// end is the line ending for new lines.
	end string
}

// line is a line's text and its ending, which the last line may lack.
type line struct{ text, end string }

func parse(content string) *text {
	t := &text{end: "\n"}
	for whole := range strings.Lines(content) {
		bare := strings.TrimRight(whole, "\r\n")
		t.lines = append(t.lines, line{bare, whole[len(bare):]})
	}
	if len(t.lines) > 0 && t.lines[0].end == "\r\n" {
		t.end = "\r\n"
	}
	return t
}

func (t *text) String() string {
	var out strings.Builder
	for i, l := range t.lines {
		if i < len(t.lines)-1 && !strings.HasSuffix(l.end, "\n") {
			l.end = t.end
		}
		out.WriteString(l.text + l.end)
	}
	return out.String()
}

// replace puts new lines in the place of lines[from:to].
func (t *text) replace(from, to int, texts ...string) {
	lines := make([]line, len(texts))
	for i, text := range texts {
		lines[i] = line{text, t.end}
	}
	t.lines = slices.Replace(t.lines, from, to, lines...)
}

// outsideBlocks yields the index and text of each line that is not in a block.
func (t *text) outsideBlocks() iter.Seq2[int, string] {
	return func(yield func(int, string) bool) {
		for i := 0; i < len(t.lines); i++ {
			text := t.lines[i].text
			// At a BEGIN mark, skip to the block's END mark. A mark without its partner is skipped alone.
			if strings.Contains(text, " provisionr") && isMark.MatchString(text) {
				i = max(i, t.index(strings.Replace(text, " BEGIN ", " END ", 1)))
			} else if !yield(i, text) {
				return
			}
		}
	}
}

// find returns the first line outside the blocks that has a text, or -1.
func (t *text) find(wanted string) int {
	for i, text := range t.outsideBlocks() {
		if text == wanted {
			return i
		}
	}
	return -1
}

func (t *text) index(text string) int {
	return slices.IndexFunc(t.lines, func(l line) bool { return l.text == text })
}

func (t *text) count(text string) (n int) {
	for _, l := range t.lines {
		if l.text == text {
			n++
		}
	}
	return n
}

// span returns the range of a block's lines, including its marks, or an empty range if it is missing. Broken marks are an error,
// because guessing could delete lines that are not part of the block.
func (t *text) span(m marks) (from, to int, err error) {
	begins, ends := t.count(m[0]), t.count(m[1])
	if begins+ends == 0 {
		return 0, 0, nil
	}
	from, last := t.index(m[0]), t.index(m[1])
	if begins != 1 || ends != 1 || last < from {
		return 0, 0, fmt.Errorf("it must have the line %q once, and %q once after it", m[0], m[1])
	}
	return from, last + 1, nil
}

// describe records the text and position of line i before it is removed, so that undo can put it back.
func (t *text) describe(i int) *removedLine {
	took := &removedLine{Text: t.lines[i].text, Index: i, Count: t.count(t.lines[i].text)}
	if i > 0 {
		took.After = t.lines[i-1].text
	}
	return took
}

// undo reverts a change, unless somebody has done so or has edited the line since.
func (t *text) undo(c Change) error {
	switch i := t.find(c.Put); {
	case c.Marks != nil: // A block was added.
		from, to, err := t.span(*c.Marks)
		t.replace(from, to)
		return err
	case c.Put == "": // A line was removed.
		// Put the line back only if the file still has fewer copies of it than before the removal.
		if c.Took != nil && t.count(c.Took.Text) < c.Took.Count {
			at := t.formerPlace(c.Took)
			t.replace(at, at, c.Took.Text)
		}
	case i < 0: // The line that was written is gone.
	case c.Took != nil: // A line was replaced.
		t.lines[i].text = c.Took.Text
	default: // A line was added.
		t.replace(i, i+1)
	}
	return nil
}

// formerPlace returns the nearest place after a line's former neighbour, or else its former position.
func (t *text) formerPlace(took *removedLine) int {
	var places []int
	for i, text := range t.outsideBlocks() {
		if text == took.After {
			places = append(places, i+1)
		}
	}
	if len(places) == 0 || took.Index <= 0 {
		return max(0, min(took.Index, len(t.lines)))
	}
	distance := func(place int) int { return max(place-took.Index, took.Index-place) }
	return slices.MinFunc(places, func(a, b int) int { return cmp.Compare(distance(a), distance(b)) })
}
