package pkg

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/agent/resource/internal/conffile"
	"github.com/provisionr/provisionr/agent/resource/internal/packager"
	"github.com/provisionr/provisionr/internal/errs"
)

const (
	// dialogueDir holds the files of one reconfiguration. It is in memory, and only root may enter it, because answers may be secrets.
	dialogueDir = "/run/provisionr-agent/debconf"
	// maxAsked bounds the questions of one reconfiguration. A package asks again until it gets an answer that it accepts.
	maxAsked = 300
)

// editor is the script that debconf's editor frontend (debconf(7)) runs on a file of lines QUESTION="PROPOSED VALUE". It notes the
// questions, and appends all answers: debconf takes the last line for each question that it has asked, and ignores the others.
var editor = `cd ` + dialogueDir + `
sed -n 's/^\([^#="]*\)=".*/\1/p' "$1" >>asked
[ "$(wc -l <asked)" -le ` + strconv.Itoa(maxAsked) + ` ] || kill "$PPID"
cat answers >>"$1"
`

// reconfigure runs dpkg-reconfigure, answers it as a person would, and returns the given questions that it asked. Storing the answers
// beforehand is not enough: packages first overwrite them with their present configuration, or apply only what they have really asked.
func reconfigure(ctx context.Context, h *host.Host, name string, given map[string]answer) (_ []string, err error) {
	database, err := readDebconf(h)
	if err != nil {
		return nil, err
	}
	questions := slices.Sorted(maps.Keys(given))
	var lines []byte
	for _, question := range questions {
		value := given[question].value
		if database[question].kind == "boolean" {
			value = map[string]string{"true": "yes", "false": "no"}[value]
		}
		lines = fmt.Appendf(lines, "%s=\"%s\"\n", question, value)
	}
	defer func() { err = errors.Join(err, conffile.RemoveAll(h, dialogueDir)) }()
	err = errors.Join(conffile.ApplyDir(h, &conffile.File{Path: dialogueDir, Mode: 0o700}), conffile.ApplyAll(h,
		conffile.File{Path: dialogueDir + "/answers", Content: lines, Mode: 0o600},
		conffile.File{Path: dialogueDir + "/asked", Mode: 0o600},
		conffile.File{Path: dialogueDir + "/editor", Content: []byte(editor), Mode: 0o600}))
	if err != nil {
		return nil, err
	}
	failure := packager.Run(ctx, h, "reconfigure "+name, host.Command{
		Path: "dpkg-reconfigure", Args: []string{"--frontend=editor", name}, Timeout: defaultLimits.configure,
		Env: []string{"DEBIAN_FRONTEND=editor", "EDITOR=sh " + dialogueDir + "/editor", "DEBCONF_C_VALUES=true"},
	})
	log, err := conffile.Read(h, dialogueDir+"/asked", maxDebconfBytes)
	asked := strings.Fields(string(log))
	if len(asked) > maxAsked {
		return nil, errs.New(errs.Invalid, "cannot reconfigure %s: it keeps asking %s", name, asked[len(asked)-1]).
			WithHint("give this question an answer that the package accepts, under the package's debconf")
	}
	return slices.DeleteFunc(questions, func(question string) bool { return !slices.Contains(asked, question) }), errors.Join(failure, err)
}
