/** nginx with the nchan module, as one worker on loopback. Linux only: its CPU time is read from `/proc`. */
import { spawn } from 'node:child_process'
import { existsSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { fail, freePort } from './tools.mjs'

const { NGINX = '/usr/sbin/nginx', NCHAN_MODULE = '/usr/lib/nginx/modules/ngx_nchan_module.so' } = process.env

/**
 * Serves a channel for each `?room=`, which retains as many events as the default ring: `GET /` subscribes, and `POST /` publishes. `/unrelated`
 * responds with 204. It ends with this process.
 * @returns {Promise<{ port: number, cpuUs(): number }>}
 */
export async function startNchan({ clients }) {
  if (!existsSync(NGINX) || !existsSync(NCHAN_MODULE)) {
    throw new Error('Install nginx and libnginx-mod-nchan, or set NGINX and NCHAN_MODULE to their paths')
  }
  const port = await freePort()
  const directory = mkdtempSync(join(tmpdir(), 'resumable-bus-bench-'))
  writeFileSync(join(directory, 'nginx.conf'), configuration(port, clients))
  const child = spawn(NGINX, ['-p', directory, '-c', 'nginx.conf', '-e', 'stderr'], {
    stdio: ['ignore', 'ignore', 'pipe'],
  })
  for (const signal of ['SIGINT', 'SIGTERM', 'SIGHUP']) process.on(signal, () => process.exit(1))
  process.on('exit', () => {
    child.kill()
    rmSync(directory, { recursive: true, force: true })
  })

  let log = ''
  child.on('exit', () => fail(`nginx exited:\n${log}`))
  const worker = await new Promise((resolve) => {
    child.stderr.on('data', (text) => {
      log = (log + text).slice(-10_000)
      const [, pid] = /start worker process (\d+)\n/.exec(log) ?? []
      if (pid) resolve(pid)
    })
  })
  return { port, cpuUs: () => Number.parseInt(readFileSync(`/proc/${worker}/schedstat`, 'utf8'), 10) / 1000 }
}

function configuration(port, clients) {
  const temporaryPaths = ['client_body', 'proxy', 'fastcgi', 'uwsgi', 'scgi']
  return `
    load_module ${NCHAN_MODULE};
    daemon off;
    pid nginx.pid;
    error_log stderr notice;
    worker_processes 1;
    events { worker_connections ${2 * clients}; }
    http {
      access_log off;
      keepalive_requests 1000000;
      keepalive_timeout 1h;
      ${temporaryPaths.map((name) => `${name}_temp_path ${name};`).join(' ')}
      server {
        listen 127.0.0.1:${port};
        location = /unrelated { return 204; }
        location = / {
          nchan_pubsub http eventsource;
          nchan_channel_id room$arg_room;
          nchan_subscriber_first_message newest;
          nchan_message_buffer_length 8000;
        }
      }
    }`
}
