package judges_test

import (
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"

	"github.com/natstomp/natstomp/test/fixture/testserver"
	"github.com/natstomp/natstomp/test/interop/judges"
)

// startWithDefinitions starts RabbitMQ or natstomp with the exchanges of all sequences. RabbitMQ loads a definitions
// file, and natstomp runs with the configuration that "migrate config" makes of it.
func startWithDefinitions(brokerName, dir string, args ...string) (stoppableServer, error) {
	path := filepath.Join(dir, "definitions.json")
	if err := writeDefinitions(path); err != nil {
		return nil, err
	}
	return startWithDefinitionsFile(brokerName, dir, path, args...)
}

// startWithDefinitionsFile is like startWithDefinitions for an existing file. path must be absolute.
func startWithDefinitionsFile(brokerName, dir, path string, args ...string) (stoppableServer, error) {
	if brokerName == judges.RabbitMQ {
		return startRabbitMQWithDefinitions(dir, path)
	}
	binary, err := testserver.Binary()
	if err != nil {
		return nil, err
	}
	configDir := filepath.Join(dir, "imported")
	if output, err := exec.Command(binary, "migrate", "config", path, "--out", configDir).CombinedOutput(); err != nil {
		return nil, fmt.Errorf("importing the definitions: %w\n%s", err, output)
	}
	return startServer(brokerName, dir, true, append(args, "--config", filepath.Join(configDir, "natstomp.yaml"))...)
}

// startRabbitMQWithDefinitions returns when RabbitMQ has loaded the file. Its STOMP listener opens earlier.
func startRabbitMQWithDefinitions(dir, path string) (stoppableServer, error) {
	b, err := judges.StartRabbitMQ(dir, "load_definitions = "+path)
	if err != nil {
		return nil, err
	}
	environ, commandDir := b.Environ()
	wait := exec.Command(filepath.Join(commandDir, "rabbitmqctl"), "await_startup")
	wait.Env = environ
	if output, err := wait.CombinedOutput(); err != nil {
		return nil, errors.Join(fmt.Errorf("waiting for RabbitMQ: %w\n%s", err, output), b.Stop())
	}
	return b, nil
}

func writeDefinitions(path string) error {
	type object = map[string]any
	hash := sha256.Sum256([]byte("salt" + "guest"))
	definitions := map[string][]object{
		"vhosts":      {{"name": "/"}},
		"users":       {{"name": "guest", "tags": "", "password_hash": append([]byte("salt"), hash[:]...), "hashing_algorithm": "rabbit_password_hashing_sha256"}},
		"permissions": {{"user": "guest", "vhost": "/", "configure": ".*", "read": ".*", "write": ".*"}},
	}
	add := func(section string, o object) {
		o["vhost"], o["arguments"] = "/", object{}
		definitions[section] = append(definitions[section], o)
	}
	for seed := *firstSeed; seed < *firstSeed+*sequenceCount; seed++ {
		e := newGenerator(judges.RabbitMQ, seed).exchange
		if e.kind == "" {
			continue
		}
		for _, id := range []string{fastPace.runID(seed), slowPace.runID(seed)} {
			name := e.kind + "-" + id
			add("exchanges", object{"name": name, "type": e.kind, "durable": true, "auto_delete": false})
			for _, b := range e.bindings {
				queue := strings.ReplaceAll(b.queue, "${id}", id)
				if !slices.ContainsFunc(definitions["queues"], func(q object) bool { return q["name"] == queue }) {
					add("queues", object{"name": queue, "durable": true, "auto_delete": false})
				}
				add("bindings", object{"source": name, "routing_key": strings.ReplaceAll(b.key, "${id}", id), "destination": queue, "destination_type": "queue"})
			}
		}
	}
	text, err := json.Marshal(definitions)
	if err != nil {
		return err
	}
	return os.WriteFile(path, text, 0o600)
}
