package packager

import (
	"strings"
	"testing"

	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/internal/errs"
)

func TestUnmetDependencyIsNamed(t *testing.T) {
	err := Classify("change packages", host.Result{
		Exit: 100, Stderr: []byte("E: Unable to correct problems, you have held broken packages.\n"),
		Stdout: []byte("Reading package lists...\nThe following packages have unmet dependencies:\n" +
			" zookeeper : Depends: libzookeeper-java (= 3.8.0-1) but 3.8.0-2 is to be installed\n"),
	})
	if !errs.Is(err, errs.Conflict) || !strings.HasSuffix(err.Error(), "zookeeper : Depends: libzookeeper-java (= 3.8.0-1) but 3.8.0-2 is to be installed") {
		t.Errorf("got %v, want a Conflict that ends with the unmet dependency", err)
	}
}
