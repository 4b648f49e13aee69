package nodestore

import (
	"os"
	"strings"
	"testing"

	"github.com/natstomp/natstomp/connector/config"
	"github.com/natstomp/natstomp/test/fixture/natstest"
)

func TestName(t *testing.T) {
	node, single := t.TempDir(), t.TempDir()
	if err := os.MkdirAll(natstest.StreamDir(single, "Q_a"), 0o750); err != nil {
		t.Fatal(err)
	}
	for _, step := range []struct {
		dir               string
		cfg               config.Cluster
		want, wantInError string
	}{
		{dir: node, cfg: config.Cluster{Listen: ":6222", Name: "a"}, want: "a"},
		{dir: node, cfg: config.Cluster{Listen: ":7000"}, want: "a"},
		{dir: node, cfg: config.Cluster{Listen: ":6222", Name: "b"}, wantInError: "cannot be renamed"},
		{dir: node, wantInError: `belongs to the cluster node "a"`},
		{dir: single, cfg: config.Cluster{Listen: ":6222"}, wantInError: "natstomp backup"},
		{dir: single},
	} {
		got, err := Name(step.dir, step.cfg)
		if got != step.want || (err == nil) != (step.wantInError == "") || err != nil && !strings.Contains(err.Error(), step.wantInError) {
			t.Errorf("Name(%+v) = %q, %v; want %q and an error with %q", step.cfg, got, err, step.want, step.wantInError)
		}
	}
}

func TestDefaultName(t *testing.T) {
	for _, c := range [][3]string{{"mq1.example.com", "0.0.0.0:6222", "mq1"}, {"my pc", "127.0.0.1:6221", "my-pc-6221"}} {
		if got := defaultName(c[0], c[1]); got != c[2] {
			t.Errorf("defaultName(%q, %q) = %q, want %q", c[0], c[1], got, c[2])
		}
	}
}
