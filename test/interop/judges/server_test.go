package judges_test

import (
	"os"
	"path/filepath"
	"sync"
	"testing"

	"github.com/natstomp/natstomp/test/interop/judges"
	"github.com/natstomp/natstomp/test/natstest"
	"github.com/natstomp/natstomp/test/testserver"
)

// natstomp is the program as a judges.Server.
type natstomp struct{ *testserver.Server }

func (n natstomp) Address() string { return n.TCPAddr }

func (n natstomp) Restart() error {
	if err := n.Stop(); err != nil {
		return err
	}
	return n.Server.Restart()
}

type stoppable interface {
	judges.Server
	Stop() error
}

// start starts a server of that name with a directory of its own.
func start(name, dir string, users bool) (stoppable, error) {
	switch name {
	case judges.ActiveMQ:
		return judges.StartActiveMQ(dir)
	case judges.RabbitMQ:
		return judges.StartRabbitMQ(dir)
	}
	var args []string
	if users {
		file := filepath.Join(dir, "users")
		// The passcode is guest, as RabbitMQ has it at first.
		if err := os.WriteFile(file, []byte("guest:$2a$04$rOg4RsgsF.pJ6Hj30CYvnO8iIwgKKs5CQl/iGtt1KF0IsQXGAp2Dm:\n"), 0o600); err != nil {
			return nil, err
		}
		policy, err := filepath.Abs("../../../policies/open.csv")
		if err != nil {
			return nil, err
		}
		args = []string{"--auth-mode", "users", "--auth-users-file", file, "--authz-policy", policy}
	}
	s, err := testserver.Launch(dir, args...)
	return natstomp{s}, err
}

// pool has the servers of one name, each started when its first session runs: one for all, one that knows its users, and
// one for each session that restarts it.
type pool struct {
	t    *testing.T
	name string
	dir  string

	mu      sync.Mutex
	servers map[string]*entry
}

type entry struct {
	once   sync.Once
	server stoppable
	err    error
}

func newPool(t *testing.T, name string) *pool {
	p := &pool{t: t, name: name, dir: natstest.StoreDir(t), servers: map[string]*entry{}}
	t.Cleanup(func() {
		for key, e := range p.servers {
			if e.err != nil {
				continue
			}
			if err := e.server.Stop(); err != nil {
				t.Errorf("%s for %s: %v", name, key, err)
			}
		}
	})
	return p
}

// of returns the server for a session.
func (p *pool) of(t *testing.T, s *judges.Session) judges.Server {
	t.Helper()
	key, users := "all", s.Users && p.name == judges.Natstomp
	switch {
	case s.Restarts():
		key = s.Name
	case users:
		key = "users"
	}
	p.mu.Lock()
	e := p.servers[key]
	if e == nil {
		e = &entry{}
		p.servers[key] = e
	}
	p.mu.Unlock()
	e.once.Do(func() {
		dir := filepath.Join(p.dir, unique(s, ""))
		if e.err = os.Mkdir(dir, 0o755); e.err == nil {
			e.server, e.err = start(p.name, dir, users)
		}
	})
	if e.err != nil {
		t.Fatal(e.err)
	}
	return e.server
}
