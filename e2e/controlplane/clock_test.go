//go:build machine

package controlplane

import (
	"bytes"
	"context"
	"debug/elf"
	"debug/gosym"
	"encoding/binary"
	"fmt"
	"net/http"
	"os"
	"sync"
	"syscall"
	"time"
)

// wallEpoch is what time.Now adds to the kernel's seconds in order to count from the year 1885.
const wallEpoch = 2682288000

// wallEpochAddress finds that constant in the server's code. Changing it is how a test steps the wall clock of a single server: time
// namespaces do not cover the wall clock, and Go does not call the C library, which libfaketime replaces.
var wallEpochAddress = sync.OnceValues(func() (int64, error) {
	program, err := elf.Open(currentRelease)
	if err != nil {
		return 0, err
	}
	defer program.Close()
	lines, err := program.Section(".gopclntab").Data()
	if err != nil {
		return 0, err
	}
	text := program.Section(".text")
	symbols, err := gosym.NewTable(nil, gosym.NewLineTable(lines, text.Addr))
	if err != nil {
		return 0, err
	}
	now := symbols.LookupFunc("time.Now")
	code, constant := make([]byte, now.End-now.Entry), binary.LittleEndian.AppendUint32(nil, wallEpoch)
	if _, err := text.ReadAt(code, int64(now.Entry-text.Addr)); err != nil {
		return 0, err
	}
	if count := bytes.Count(code, constant); count != 1 {
		return 0, fmt.Errorf("time.Now has its epoch %d times: clock jumps need amd64, and may need updating for this release of Go", count)
	}
	return int64(now.Entry) + int64(bytes.Index(code, constant)), nil
})

// clockJump steps a server's wall clock, and later steps it back.
func clockJump(offset time.Duration) func(*cluster, *node, func()) {
	return func(c *cluster, victim *node, wait func()) {
		c.setClock(victim, offset)
		wait()
		c.setClock(victim, 0)
	}
}

func (c *cluster) setClock(n *node, offset time.Duration) {
	address, err := wallEpochAddress()
	check(c.t, err)
	memory, err := os.OpenFile(fmt.Sprintf("/proc/%d/mem", n.process.Pid), os.O_WRONLY, 0)
	check(c.t, err)
	defer memory.Close()
	check(c.t, n.process.Signal(syscall.SIGSTOP))
	_, err = memory.WriteAt(binary.LittleEndian.AppendUint32(nil, uint32(wallEpoch+offset/time.Second)), address)
	check(c.t, err)
	check(c.t, n.process.Signal(syscall.SIGCONT))

	// By the server's new clock, the administrator's certificate may not be valid.
	anonymous := c.admin.Clone()
	anonymous.GetClientCertificate, anonymous.NextProtos = nil, nil
	client := &http.Client{Transport: &http.Transport{TLSClientConfig: anonymous, DisableKeepAlives: true}, Timeout: waitTimeout}
	eventually(c.t, n.name+" shows the new time", func(context.Context) error {
		response, err := client.Get("https://" + n.address + ":7443/healthz")
		if err != nil {
			return err
		}
		defer response.Body.Close()
		date, err := http.ParseTime(response.Header.Get("Date"))
		if err == nil && (time.Until(date)-offset).Abs() > time.Minute {
			return fmt.Errorf("it shows %s", date)
		}
		return err
	})
}
