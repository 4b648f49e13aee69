# Deploys a cluster of three natstomp nodes, each with a volume for its messages. See docs/guides/install.md.
#
#   kubectl create secret generic natstomp-cluster --from-literal=token="$(openssl rand -hex 32)"
#   kubectl apply -k deploy/kubernetes
#
# To customize it, write an overlay that lists this directory under "resources", names the image you built from the
# Dockerfile under "images", and supplies your own natstomp.yaml with "behavior: merge".
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
labels:
  - pairs: {app.kubernetes.io/name: natstomp}
    includeSelectors: true
    includeTemplates: true
resources: [service.yaml, headless-service.yaml, statefulset.yaml, disruption-budget.yaml]
configMapGenerator:
  - name: natstomp
    files: [natstomp.yaml]
