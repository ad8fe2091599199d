# The image of a project: its code, its packages and Aries. The configuration is mounted, because members
# apply its changes while they run. See docs/reference/containers.md.
# Build with --pull: an image of Node that was fetched earlier may have vulnerabilities (SECURITY.md).
FROM node:26-bookworm AS packages
WORKDIR /app
# *.tgz: Aries as a package that `npm pack` made, if the project installs it from there.
COPY package.json package-lock.json *.tgz ./
RUN npm ci --omit=dev

FROM node:26-bookworm-slim
# tini passes signals on, and ends the zombies of jobs.
RUN apt-get update \
 && apt-get install --yes --no-install-recommends tini \
 && rm -rf /var/lib/apt/lists/* \
 && install --directory --owner=node --group=node /data
WORKDIR /app
COPY --from=packages /app/node_modules node_modules
# All that .dockerignore does not exclude.
COPY . ./
ENV NODE_ENV=production \
    NODE_COMPILE_CACHE=/data/cache \
    STATE_DIRECTORY=/data \
    PATH=$PATH:/app/node_modules/.bin
USER node
# The only folder that a member writes to, besides /tmp.
VOLUME /data
# Not /readyz: a new container does not help a node that waits for its store.
HEALTHCHECK --interval=15s --timeout=5s --start-period=60s \
  CMD ["node", "-e", "fetch('http://127.0.0.1:7300/healthz').then((r) => process.exit(r.ok ? 0 : 1), () => process.exit(1))"]
ENTRYPOINT ["tini", "--", "aries"]
CMD ["--help"]
