# Two fronts and three nodes. See docs/reference/joining.md#kubernetes.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources: [fronts.yaml, nodes.yaml]
# The image of your project.
images: [{ name: aries-project, newName: aries-project, newTag: latest }]
configMapGenerator:
  - { name: aries-config, files: [aries.yaml, cluster.yaml] }
# Without a hash in the name, a change does not restart the pods: members apply it while they run.
generatorOptions: { disableNameSuffixHash: true }
