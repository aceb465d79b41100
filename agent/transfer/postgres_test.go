//go:build machine

package transfer

import (
	"bytes"
	"crypto/rand"
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/provisionr/provisionr/e2e/support/need"
)

const (
	// A row fills one of PostgreSQL's pages.
	pageSize, rowSize = 8192, 8100
	nobody            = 65534
)

// postgres is the service that BenchmarkMove moves. It listens only on a socket in its own directory.
type postgres struct {
	t                 testing.TB
	programs, sockets string
	server            *exec.Cmd
}

// newPostgres creates a database on a disk, and starts it.
func newPostgres(t testing.TB, disk string) *postgres {
	installed, _ := filepath.Glob("/usr/lib/postgresql/*/bin/postgres") // The pattern is valid.
	if len(installed) == 0 {
		need.Available(t, "the package postgresql", os.ErrNotExist)
	}
	p := &postgres{t: t, programs: filepath.Dir(installed[0]), sockets: t.TempDir()}
	check(t, os.Chown(disk, nobody, nobody), os.Chown(p.sockets, nobody, nobody))
	check(t, p.command("initdb", "--no-sync", "--auth=trust", "--username=postgres", disk+"/db").Run())
	p.start(disk)
	t.Cleanup(p.stop)
	p.await("CREATE TABLE commits (at timestamptz)")
	return p
}

func (p *postgres) command(program string, args ...string) *exec.Cmd {
	cmd := exec.Command(filepath.Join(p.programs, program), args...)
	cmd.Dir, cmd.Stderr, cmd.Env = "/", os.Stderr, []string{"PGHOST=" + p.sockets, "PGUSER=postgres"}
	cmd.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: nobody, Gid: nobody}, Pdeathsig: syscall.SIGQUIT}
	return cmd
}

// start does without pg_ctl, whose polling would lengthen the restart. The settings keep the write-ahead log and vacuuming from changing
// more data than the benchmark means to.
func (p *postgres) start(disk string) {
	p.server = p.command("postgres", "-D", disk+"/db", "-k", p.sockets, "--listen_addresses=", "--log_min_messages=panic",
		"--client_min_messages=warning", "--wal_level=minimal", "--max_wal_senders=0", "--wal_skip_threshold=0", "--autovacuum=off")
	check(p.t, p.server.Start())
}

func (p *postgres) stop() {
	if p.server.ProcessState == nil {
		check(p.t, p.server.Process.Signal(syscall.SIGINT), p.server.Wait())
	}
}

// sql runs statements in one transaction, and returns their output.
func (p *postgres) sql(input []byte, statements string) string {
	psql := p.command("psql", "-XAtc", statements)
	psql.Stdin = bytes.NewReader(input)
	out, err := psql.Output()
	check(p.t, err)
	return string(out)
}

// load adds random rows to a table, or replaces the table with them.
func (p *postgres) load(table, rows int, replace bool) {
	input := append(make([]byte, 0, (rows+1)*pageSize), "PGCOPY\n\xff\r\n\x00"+"\x00\x00\x00\x00\x00\x00\x00\x00"...)
	value := make([]byte, rowSize)
	for range rows {
		rand.Read(value)
		input = append(binary.BigEndian.AppendUint32(append(input, 0, 1), rowSize), value...)
	}
	statements := "COPY t%d FROM STDIN (FORMAT binary)"
	if replace {
		statements = `DROP TABLE IF EXISTS t%[1]d; CREATE TABLE t%[1]d (v bytea); ALTER TABLE t%[1]d ALTER v SET STORAGE PLAIN;
			COPY t%[1]d FROM STDIN (FORMAT binary, FREEZE)`
	}
	p.sql(append(input, 0xff, 0xff), fmt.Sprintf(statements, table))
}

// commit writes a row as soon as the database takes it, and returns that time.
func (p *postgres) commit() time.Time {
	p.await("INSERT INTO commits VALUES (now())")
	return time.Now()
}

func (p *postgres) await(statement string) {
	deadline := time.Now().Add(time.Minute)
	for err := p.try(statement); err != nil; err = p.try(statement) {
		if time.Now().After(deadline) {
			p.t.Fatal(err)
		}
		time.Sleep(2 * time.Millisecond)
	}
}

// try speaks PostgreSQL's protocol itself, because starting psql would add to the time that is measured.
func (p *postgres) try(statement string) error {
	conn, err := net.Dial("unix", p.sockets+"/.s.PGSQL.5432")
	if err != nil {
		return err
	}
	defer conn.Close()
	message := func(kind, body string) string {
		return kind + string(binary.BigEndian.AppendUint32(nil, uint32(4+len(body)))) + body
	}
	startup := message("", "\x00\x03\x00\x00user\x00postgres\x00\x00")
	if _, err := io.WriteString(conn, startup+message("Q", statement+"\x00")+message("X", "")); err != nil {
		return err
	}
	// Only the message that reports a completed command repeats its first word.
	if reply, err := io.ReadAll(conn); !bytes.Contains(reply, bytes.Fields([]byte(statement))[0]) {
		return fmt.Errorf("the database answers %q (%v)", reply, err)
	}
	return nil
}
