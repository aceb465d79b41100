package container

import (
	"encoding/json"
	"errors"
	"os"
	"path/filepath"

	"github.com/provisionr/provisionr/server/provider/host/files"
	"github.com/provisionr/provisionr/server/provider/host/process"
)

// recordFile is the file in the machine's directory in which the keeper, the host process that supervises the container, stores the
// [State].
const recordFile = "init.json"

// State is the stored record of a started machine.
type State struct {
	// Process is the machine's init.
	process.Process
	// Keeper is the parent of init. Keeper, Lower and On are set once init has been executed for the first time.
	Keeper process.Process
	// Lower is the root file system below the machine's own layer.
	Lower string
	// On is true if the machine should be running. The keeper clears it when the machine powers off or its init is killed.
	On bool
	// Ended is the reason why the machine stopped, if known.
	Ended string
}

// Record reads the state of the machine in dir. It returns fs.ErrNotExist if the machine was never started.
func Record(dir string) (State, error) {
	var s State
	err := files.ReadJSON(filepath.Join(dir, recordFile), &s)
	return s, err
}

func writeRecord(dir *os.Root, s State) error {
	data, err := json.Marshal(s)
	if err != nil {
		return err
	}
	temp := recordFile + ".tmp"
	f, err := dir.OpenFile(temp, os.O_CREATE|os.O_TRUNC|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	_, err = f.Write(data)
	if err := errors.Join(err, f.Sync(), f.Close()); err != nil {
		return err
	}
	return dir.Rename(temp, recordFile)
}
