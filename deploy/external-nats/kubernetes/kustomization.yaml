# Deploys two natstomp nodes that use an existing NATS cluster. See docs/guides/external-nats.md. Set the addresses of
# your NATS servers in natstomp.yaml, and name the image that you built from the Dockerfile in deployment.yaml.
#
#   kubectl apply -k deploy/external-nats/kubernetes
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
labels:
  - pairs: {app.kubernetes.io/name: natstomp}
    includeSelectors: true
    includeTemplates: true
resources: [service.yaml, deployment.yaml]
configMapGenerator:
  - name: natstomp
    files: [natstomp.yaml]
