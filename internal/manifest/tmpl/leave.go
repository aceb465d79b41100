package tmpl

import (
	"slices"
	"strings"
	"sync"
)

const (
	// ownDelimiter replaces the {{ of the workflow's actions, so that all others are text. YAML does not allow these characters, and there
	// are two of them, so that errors keep their columns.
	ownDelimiter = "\x01\x01"
	// maxPasses bounds how often a manifest is divided anew because a variable turned out to be the pool's.
	maxPasses = 8
	// wordCost is the cost of dividing one word, in operations of a Budget.
	wordCost = 2
)

// ManifestPieces is Pieces for a manifest that a workflow applies. It executes only the workflow's actions, and leaves those of the pool
// and of other programs as they are written. In an action that needs both, the workflow's values become constants:
//
//	{{ add .Machine.Index .Params.base }}   gives   {{ add .Machine.Index "100" }}
func (s *Budget) ManifestPieces(text string, dot Run, output Outputs) ([]Piece, error) {
	actions, shared := actionsIn(text), map[string]bool{}
	byHand := slices.ContainsFunc(actions, action.escapesForPool)
	var d *divider
	for range maxPasses {
		known := len(shared)
		d = &divider{text: text, shared: shared, byHand: byHand}
		for _, a := range actions {
			if err := s.take(wordCost * (1 + len(a.words)) * (1 + (len(d.variables)+len(d.blocks))/variablesPerOperation)); err != nil {
				return nil, positioned(err)
			}
			if problem := d.add(a); problem != "" {
				return nil, &Error{Line: 1 + strings.Count(text[:a.start], "\n"), Message: problem}
			}
		}
		if len(shared) == known {
			break
		}
	}
	d.copyTo(len(text))
	return s.pieces(d.out.String(), ownDelimiter, dot, output)
}

// owner is who executes an action, or provides a word of it.
type owner int

const (
	// anyone provides constants and known functions, and nobody unknown ones.
	anyone owner = iota
	nobody
	workflow
	// pool stands for other programs too.
	pool
)

// openBlock is an if, range, with, define or block whose end has not come yet.
type openBlock struct {
	keyword string
	owner   owner
	// setsDot is true inside a range, with or definition, and variables is how many were declared before the block.
	setsDot   bool
	variables int
}

type variable struct {
	name  string
	owner owner
	// depth is how many blocks were open when it was declared.
	depth int
}

// divider rewrites a manifest into a template that has only the workflow's actions.
type divider struct {
	text string
	// shared has the names of the variables that the pool assigns to. They are the pool's from their declaration on.
	shared map[string]bool
	// byHand means that the manifest escapes the pool's actions itself, so {{ "{{ .Name }}" }} may be one of them.
	byHand    bool
	blocks    []openBlock
	variables []variable
	// defined has the quoted names of the workflow's templates.
	defined []string
	out     strings.Builder
	copied  int
}

// add takes the next action, and returns what is wrong with it, or "".
func (d *divider) add(a action) (problem string) {
	if !a.closed {
		if strings.HasPrefix(a.keyword(), ".Params") {
			return "unclosed action"
		}
		return ""
	}
	who := d.ownerOfAction(a)
	if inherited, continues := d.ownerOfBlock(a.keyword()); continues {
		if inherited == workflow && who == pool && len(a.words) > 1 {
			return "an else of the workflow cannot test a value of the pool: write {{ else }}{{ if … }}, with an {{ end }} of its own"
		}
		who = inherited
	}
	if who == workflow {
		d.copyTo(a.start)
		d.out.WriteString(ownDelimiter)
		d.copied += len("{{")
		// An escape of another program's action becomes a value, which arrives as it is whether or not the pool renders its field.
		if inner := actionsIn(a.escaped()); !d.byHand && len(inner) > 0 && inner[0].escaped() == "" {
			d.copyTo(a.words[0].at)
			d.out.WriteString("and $ ")
		}
	} else if problem := d.inline(a); problem != "" {
		return problem
	}
	return d.track(a, who)
}

func (d *divider) copyTo(offset int) {
	d.out.WriteString(d.text[d.copied:offset])
	d.copied = offset
}

// ownerOfAction returns workflow or pool.
func (d *divider) ownerOfAction(a action) owner {
	switch keyword := a.keyword(); {
	case keyword == "define" || keyword == "block":
		// The text of a field is indented, so a definition at the start of a line is part of the manifest.
		if a.start == 0 || d.text[a.start-1] == '\n' {
			return workflow
		}
		return pool
	case keyword == "template" && len(a.words) > 1:
		if slices.Contains(d.defined, a.words[1].text) {
			return workflow
		}
		return pool
	case keyword == "", len(a.words) == 1 && functions()[keyword]: // As in Jinja's {{ index }}.
		return pool
	}
	most := anyone
	for i, w := range a.words {
		switch {
		case i >= a.assigns || !a.declares:
			most = max(most, d.ownerOfWord(w))
		case d.shared[w.text]:
			return pool
		}
	}
	if most == workflow || most == anyone && !d.inPool(0) {
		return workflow
	}
	return pool
}

// ownerOfBlock returns the owner of the block that a keyword continues, if it is such a keyword.
func (d *divider) ownerOfBlock(keyword string) (_ owner, continues bool) {
	leaves := keyword == "break" || keyword == "continue"
	if !leaves && keyword != "else" && keyword != "end" {
		return anyone, false
	}
	for _, b := range slices.Backward(d.blocks) {
		if !leaves || b.keyword == "range" {
			return b.owner, true
		}
	}
	return pool, true
}

func (d *divider) ownerOfWord(w word) owner {
	head, fields, _ := strings.Cut(w.text, ".")
	field, _, _ := strings.Cut(fields, ".")
	switch {
	case d.text[w.at-1] == ')', strings.ContainsAny(w.text[:1], "\"`'0123456789"), strings.HasPrefix(w.text, "/*"):
		return anyone
	case head == "" || head == "$":
		return d.ownerOfField(field, head == "")
	case head[0] == '$':
		return d.variable(head).owner
	case w.text == outputFunc:
		return workflow
	case w.text == secretFunc || w.text == membersFunc:
		return pool
	case functions()[w.text] || slices.Contains(strings.Fields("if else end range with break continue true false nil"), w.text):
		return anyone
	}
	return nobody
}

func (d *divider) ownerOfField(field string, ofDot bool) owner {
	switch field {
	case "Params", "Run", "Workflow", "Param", "Parameters": // The last two are mistakes, which must not reach the pool unnoticed.
		return workflow
	case "Machine", "Pool", "Vars":
		return pool
	}
	for _, b := range slices.Backward(d.blocks) {
		if b.setsDot && ofDot {
			return b.owner
		}
	}
	return pool
}

// variable returns the latest declaration of a name. One that has none is another program's, such as Prometheus's $labels.
func (d *divider) variable(name string) variable {
	for _, v := range slices.Backward(d.variables) {
		if v.name == name {
			return v
		}
	}
	return variable{owner: pool}
}

// inPool reports whether one of the open blocks, from that depth on, is the pool's.
func (d *divider) inPool(depth int) bool {
	return slices.ContainsFunc(d.blocks[depth:], func(b openBlock) bool { return b.owner == pool })
}

// inline makes the workflow print its values into an action of the pool.
func (d *divider) inline(a action) (problem string) {
	for i := a.assigns; i < len(a.words); i++ {
		w := a.words[i]
		if d.ownerOfWord(w) != workflow || w.text == outputFunc && i == 0 && !strings.HasPrefix(d.text[w.at:], `output "`) {
			continue
		}
		end := w.at + len(w.text)
		if w.text == outputFunc {
			if i++; i == len(a.words) || d.text[end:a.words[i].at] != " " || d.ownerOfWord(a.words[i]) == pool {
				return `in an action of the pool, output takes one name in quotes, for example output "build"`
			}
			end = a.words[i].at + len(a.words[i].text)
		}
		d.copyTo(w.at)
		d.out.WriteString(ownDelimiter)
		d.copyTo(end)
		d.out.WriteString(" | " + codeFunc + "}}")
	}
	return ""
}

// track follows the blocks and variables.
func (d *divider) track(a action, who owner) (problem string) {
	last := len(d.blocks) - 1
	switch keyword := a.keyword(); {
	case slices.Contains([]string{"if", "range", "with", "define", "block"}, keyword) && len(a.words) > 1:
		d.blocks = append(d.blocks, openBlock{keyword: keyword, owner: who, setsDot: keyword != "if", variables: len(d.variables)})
		if who == workflow && (keyword == "define" || keyword == "block") {
			d.defined = append(d.defined, a.words[1].text)
		}
	case keyword == "else" && last >= 0:
		d.blocks[last].setsDot = len(a.words) > 1 && a.words[1].text == "with"
	case keyword == "end" && last >= 0:
		d.blocks, d.variables = d.blocks[:last], d.variables[:d.blocks[last].variables]
	case (keyword == "break" || keyword == "continue") && who == workflow && d.blocks[last].owner == pool:
		return "a loop of the workflow cannot " + keyword + " on a condition of the pool"
	}
	for _, w := range a.words[:a.assigns] {
		switch v := d.variable(w.text); {
		case w.text[0] != '$':
		case a.declares:
			d.variables = append(d.variables, variable{name: w.text, owner: who, depth: len(d.blocks)})
		case v.owner == workflow && (who == pool || d.inPool(v.depth)):
			d.shared[w.text] = true
		}
	}
	return ""
}

// functions has the names of all functions of templates.
var functions = sync.OnceValue(func() map[string]bool {
	names := map[string]bool{}
	for name := range strings.FieldsSeq(firstFunctions) {
		names[name] = true
	}
	for name := range marks {
		names[name] = true
	}
	for name := range library() {
		names[name] = true
	}
	return names
})
