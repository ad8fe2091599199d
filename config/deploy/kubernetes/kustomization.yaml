# Two fronts and three nodes. See docs/reference/joining.md#kubernetes.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources: [fronts.yaml, nodes.yaml]
# The image of your project.
images: [{ name: aries-project, newName: aries-project, newTag: latest }]
configMapGenerator:
  # The name gets a hash of the file, so each pod keeps the routes that fit its image, also after `kubectl rollout undo`.
  - { name: aries-config, files: [aries.yaml] }
  # All pods share the newest cluster file, and apply a change while they run.
  - { name: aries-cluster, files: [cluster.yaml], options: { disableNameSuffixHash: true } }
