package effect

import (
	"encoding/binary"
	"path"
	"runtime"
	"slices"
	"strings"

	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/agent/resource/internal/conffile"
	"github.com/provisionr/provisionr/internal/machine/job"
	"github.com/provisionr/provisionr/internal/manifest/shebang"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

// searchPath is where systemd and cron look for programs.
var searchPath = []string{"/usr/local/sbin", "/usr/local/bin", "/usr/sbin", "/usr/bin", "/sbin", "/bin", "/snap/bin"}

// processors has the values of e_machine in elf(5) that each architecture runs.
var processors = map[string][]uint16{"amd64": {62, 3}, "arm64": {183, 40}}

// headSize is as much of a program as the kernel reads to recognise it.
const headSize = 256

// checkProgram checks that the kernel can execute a file in a directory of programs.
func (e *examiner) checkProgram(name string) {
	st := e.stat(name)
	if dir := path.Base(path.Dir(name)); dir != "bin" && dir != "sbin" || st == nil || st.Mode&0o111 == 0 {
		return
	}
	file, err := conffile.Open(e.Host, name)
	if err != nil {
		return
	}
	defer file.Close()
	head, _ := host.ReadAtMost(file, name, headSize)
	// An emulator can run the programs of other processors.
	formats, _ := conffile.List(e.Host, "/proc/sys/fs/binfmt_misc", "qemu-*")
	switch text, native := string(head), processors[runtime.GOARCH]; {
	case strings.HasPrefix(text, "#!"):
		e.checkInterpreter(name, text, nil)
	case strings.HasPrefix(text, "\x7fELF") && len(head) >= 20 && native != nil && len(formats) == 0:
		if !slices.Contains(native, binary.LittleEndian.Uint16(head[18:])) {
			e.add("download the program for "+runtime.GOARCH, "%s cannot start, because it is for another processor", name)
		}
	case strings.HasPrefix(text, "\x1f\x8b"), strings.HasPrefix(text, "\xfd7zXZ"), strings.HasPrefix(text, "BZh"):
		e.add("set extract or decompress", "%s cannot start, because it is compressed", name)
	}
}

func (e *examiner) checkJob(t *agentv1.Timer) {
	e.checkInterpreter("the job of timer "+t.Name, e.read(job.Name(t.Name).Script()), t.Environment)
}

// checkInterpreter checks that the machine has the program that a script's #! line names. what names the script.
func (e *examiner) checkInterpreter(what, script string, environment map[string]string) {
	if !shebang.Has(script) {
		return
	}
	if err := shebang.Check(script); err != nil {
		e.add("correct its first line", "%s cannot start: %v", what, err)
		return
	}
	words := shebang.Interpreter(script)
	program, places := words[0], words[:1]
	// With options or a path of its own, env may look elsewhere.
	if path.Base(program) == "env" && len(words) > 1 && !strings.ContainsAny(words[1], "-/= ") && environment["PATH"] == "" {
		program, places = words[1], nil
		for _, dir := range searchPath {
			places = append(places, dir+"/"+program)
		}
	}
	if path.IsAbs(places[0]) && !slices.ContainsFunc(places, e.exists) {
		e.add("add its package, or correct the #! line", "%s cannot start, because the machine has no %s", what, program)
	}
}
