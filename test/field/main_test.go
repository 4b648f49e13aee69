package field_test

import (
	"testing"

	"github.com/natstomp/natstomp/test/fixture/rig"
)

func TestMain(m *testing.M) { rig.Main(m, nil) }
