package tasklog

import (
	"bytes"
	"os"
	"path/filepath"
	"testing"

	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

// encodeLog returns a whole log with a chunk for each text.
func encodeLog(texts ...string) []byte {
	var log bytes.Buffer
	for _, text := range texts {
		_ = Append(&log, &agentv1.OutputChunk{Data: []byte(text)})
	}
	_ = Append(&log, &agentv1.OutputChunk{End: true})
	return log.Bytes()
}

func writeTempLog(t *testing.T, log []byte) string {
	path := filepath.Join(t.TempDir(), "log")
	if err := os.WriteFile(path, log, 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

func TestHalfARecordIsLeftForLater(t *testing.T) {
	log := encodeLog("one", "two")
	for size := range log {
		first, err := Read(writeTempLog(t, log[:size]), &agentv1.ReadOutput{})
		if err != nil || first.GetComplete() {
			t.Fatalf("%d bytes: got %v, %v; want an incomplete part", size, first, err)
		}
		rest, err := Read(writeTempLog(t, log), &agentv1.ReadOutput{Offset: first.GetNext()})
		if err != nil || !rest.GetComplete() || len(first.GetChunks())+len(rest.GetChunks()) != 3 {
			t.Errorf("after %v: got %v, %v; want the other chunks", first, rest, err)
		}
	}
}

func TestTailSkipsTheBeginning(t *testing.T) {
	part, err := Read(writeTempLog(t, encodeLog("one", "two")), &agentv1.ReadOutput{Tail: 4})
	if err != nil || len(part.GetChunks()) != 2 || string(part.GetChunks()[0].GetData()) != "two" || part.GetOffset() == 0 {
		t.Errorf("got %v, %v; want two and the end", part, err)
	}
}

func FuzzRead(f *testing.F) {
	f.Add(encodeLog("one", "two"), uint64(0), uint64(4))
	f.Fuzz(func(t *testing.T, log []byte, offset, tail uint64) {
		part, err := Read(writeTempLog(t, log), &agentv1.ReadOutput{Offset: offset, Tail: tail})
		if err == nil && (part.GetOffset() < offset || part.GetNext() < part.GetOffset()) {
			t.Errorf("from %d: got %v, which goes backwards", offset, part)
		}
	})
}
