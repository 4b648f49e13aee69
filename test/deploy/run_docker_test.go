package deploy_test

const (
	installGuide = "docs/guides/install.md"

	checkPublishedPorts = "$CLIENT protocols 127.0.0.1:61613 ws://127.0.0.1:15674/stomp 127.0.0.1:4223"
	// listContainers lists the containers of a subtest. Docker matches any part of their names.
	listContainers = "docker ps --all --format '{{.Names}}' --filter name=$NAME"
)

// onDocker starts the client's container on the engine's own network. When the test ends, it removes everything whose
// name contains $NAME.
func onDocker(s shell) shell {
	s.cleanUp(listContainers + ` | xargs -r docker rm --force --volumes
		docker volume ls --quiet --filter name=$NAME | xargs -r docker volume rm
		docker network ls --quiet --filter name=$NAME | xargs -r docker network rm
		docker images --format '{{.Repository}}' "$NAME-*" | xargs -r docker rmi`)
	s.saveOnFailure(`for c in $(` + listContainers + `); do
		docker inspect --format '{{.Name}} {{json .State}}' $c; docker logs $c; docker cp $c:/data "$EVIDENCE/$c"
	done`)
	s.run("docker run --detach --name $NAME-client --network host $CLIENT_IMAGE")
	return s.with("CLIENT=docker exec -i $NAME-client /client", "COMPOSE_PROJECT_NAME=$NAME")
}

// startContainer runs the guide's command with more options, and waits for the image's health check.
func startContainer(s shell, options string) {
	s.run(s.replace(s.guideCommand(installGuide, "docker run"),
		"-v natstomp:/data natstomp", "--detach --name $NAME "+options+" -v $NAME:/data $IMAGE"))
	s.waitFor("docker inspect --format '{{.State.Health.Status}}' $NAME | grep -x healthy")
}

func testImage(s shell) {
	s = onDocker(s)
	startContainer(s, "-p 127.0.0.1:15674:15674")
	s.expect("docker logs $NAME 2>&1", "(?s)WARNING: .* without authentication.*nats clients +only through the gateway")
	s.run("test $(docker cp $NAME:/natstomp - | wc -c) -le $((45 << 20))")
	s.run(checkPublishedPorts)
	s.run("$CLIENT get http://127.0.0.1:8161/ $(docker logs $NAME 2>&1 | sed -n 's/.*#token=//p')")
	s.run("$CLIENT send 127.0.0.1:61613 /queue/orders coffee")
	s.run("docker exec $NAME /natstomp drain")
	// Docker expects the exit code 1 from a failed health check.
	s.expect("docker exec $NAME /natstomp health 2>&1 || echo $?", "(?s)node was drained.*\n1$")
	s.expect("docker stop $NAME >&2; docker wait $NAME; docker rm $NAME >&2", "^0$")

	startContainer(s, s.guideCode(installGuide, "NATSTOMP_NATS_EMBEDDED_LISTEN"))
	s.expect("$CLIENT drain 127.0.0.1:61613 /queue/orders", "^coffee$")
	s.expect("head -n 1 < /dev/tcp/127.0.0.1/4222", `^INFO .*"jetstream":true`)
}

// testMemoryLimit overloads a small container that has no memory setting. The client uses the container's own address,
// because the proxy of a published port would buffer a part of the stalled subscribers' messages.
func testMemoryLimit(s shell) {
	s = onDocker(s)
	startContainer(s, "--memory 256m --memory-swap 256m")
	s.run("$CLIENT overload $(docker inspect --format '{{.NetworkSettings.Networks.bridge.IPAddress}}' $NAME):61613")
	s.expect("docker inspect --format '{{.State.Status}} {{.State.OOMKilled}}' $NAME", "^running false$")
}

func testCompose(s shell) {
	s = onDocker(s).with("COMPOSE_FILE=" + clusterCompose)
	s.expect(s.guideCode(installGuide, "docker compose up"), "http://127.0.0.1:8161/#token=")
	s.run(checkPublishedPorts)
	s.underLoad("127.0.0.1:61613", func(checkpoint func(string)) {
		s.run(s.allowProblems(s.guideCode(installGuide, "docker compose stop")))
		checkpoint("stopped natstomp-1")
		for _, node := range []string{"natstomp-1", "natstomp-2", "natstomp-3"} {
			s.waitFor("docker compose exec " + node + " /natstomp cluster status")
			s.run("docker compose kill " + node)
			checkpoint("killed " + node)
			s.run("$CLIENT get http://127.0.0.1:8161/livez")
			s.run("docker compose start " + node)
		}
		s.run("docker compose down; docker compose up --detach")
		checkpoint("replaced all containers")
	})
	s.waitFor(`$CLIENT get http://127.0.0.1:9090/api/v1/targets | jq -e '[.data.activeTargets[].health] == ["up", "up", "up"]'`)
	s.run(s.guideCode(installGuide, "docker compose down"))
}

func testComposeExternalNATS(s shell) {
	s = onDocker(s).with("COMPOSE_FILE=" + externalCompose)
	s.run("docker compose up --build --detach")
	s.run(`for port in 8161 8162; do $CLIENT get "http://127.0.0.1:$port/readyz?store"; done`)
	s.underLoad("127.0.0.1:61613 127.0.0.1:62613", func(checkpoint func(string)) {
		s.run("docker compose stop natstomp-1 nats-1")
		checkpoint("stopped a node and a NATS server")
	})
}
